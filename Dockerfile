# docker build -t malachi-model . && docker run --rm malachi-model
FROM python:3.14-slim
COPY . /source
RUN pip install --no-cache-dir --constraint /source/requirements.lock /source
# A broker's adapter and its configuration are looked for here: docker run -v "$PWD:/work" ...
WORKDIR /work
ENTRYPOINT ["malachi-model"]
CMD ["check"]
