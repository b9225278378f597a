"""Helpers that build the published JSON Schemas of recordings, event logs and messages."""

from collections.abc import Mapping

Schema = Mapping[str, object]


def with_description(description: str, schema: Schema) -> Schema:
    """Return the schema with a description added."""
    return {"description": description, **schema}


def with_field_descriptions(schema: object, meanings: Mapping[str, str]) -> object:
    """Return a schema in which each field, at any depth, has the description for its name."""
    if isinstance(schema, list):
        return [with_field_descriptions(part, meanings) for part in schema]
    if not isinstance(schema, Mapping):
        return schema
    copy = {key: with_field_descriptions(part, meanings) for key, part in schema.items()}
    if isinstance(fields := copy.get("properties"), dict):
        tag = fields.get("tag", {}).get("const")
        for name, field in fields.items():
            # The content of a variant is described under its tag, such as `sealed.value`.
            if meaning := meanings.get(f"{tag}.{name}" if tag else name):
                fields[name] = with_description(meaning, field)
    return copy


def ref(name: str) -> Schema:
    """Return a `$ref` to the schema that is defined under a name."""
    return {"$ref": f"#/$defs/{name}"}


def array(item: Schema) -> Schema:
    """Return the schema of a list of any length."""
    return {"type": "array", "items": item}


def fixed_array(*items: Schema) -> Schema:
    """Return the schema of a list of fixed length, with one item for each given schema."""
    return {"type": "array", "prefixItems": list(items), "items": False, "minItems": len(items)}


def record(fields: Mapping[str, Schema], **optional: Schema) -> Schema:
    """Return the schema of an object with these required and optional fields, and no others."""
    return {
        "type": "object",
        "properties": {**fields, **optional},
        "required": list(fields),
        "additionalProperties": False,
    }


def open_record(fields: Mapping[str, Schema], **optional: Schema) -> Schema:
    """Return the schema of an object with these fields, which also allows any others."""
    return {**record(fields, **optional), "additionalProperties": True}


def string_map(value: Schema) -> Schema:
    """Return the schema of an object with arbitrary keys, whose values all fit `value`."""
    return {"type": "object", "additionalProperties": value}


def any_of(*schemas: Schema) -> Schema:
    """Return a schema that accepts a value if any of the given schemas accepts it."""
    return {"anyOf": list(schemas)}


def constant(value: object) -> Schema:
    """Return the schema of one plain value. Code generators stop at `{"const": null}`."""
    return {"type": "null"} if value is None else {"const": value}


def or_null(schema: Schema) -> Schema:
    """Return a schema that accepts null, and every value that `schema` accepts."""
    return any_of(schema, {"type": "null"})


WORD: Schema = {"type": "string"}
WHOLE: Schema = {"type": "integer"}
COUNT: Schema = {"type": "integer", "minimum": 0}
FLAG: Schema = {"type": "boolean"}
