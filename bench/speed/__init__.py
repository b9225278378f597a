"""How long do the commands, the searches and a served cluster take?"""
