// Reads the records that Python wrote, and writes the same order in every format. The task is JSON on stdin, the records are JSON on stdout.

const assert = require('node:assert')
const fs = require('node:fs')
const { create, createFileRegistry, createMutableRegistry, fromBinary } = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
const registry = require('@confluentinc/schemaregistry')

const { url, order, payloads, files } = JSON.parse(fs.readFileSync(0, 'utf8'))
const types = createMutableRegistry(createFileRegistry(fromBinary(FileDescriptorSetSchema, Buffer.from(files, 'base64'))))
const FORMATS = {
  AVRO: [registry.AvroSerializer, registry.AvroDeserializer, order, { useLatestVersion: true }],
  JSON: [registry.JsonSerializer, registry.JsonDeserializer, order, { useLatestVersion: true, validate: true }],
  PROTOBUF: [
    registry.ProtobufSerializer,
    registry.ProtobufDeserializer,
    create(types.getMessage('shop.Order'), order),
    { autoRegisterSchemas: true, registry: types },
  ],
}

// A new client has nothing in its cache.
const client = () => new registry.SchemaRegistryClient({ baseURLs: [url] })

async function expectOrder(Deserializer, topic, payload, headers) {
  const read = await new Deserializer(client(), registry.SerdeType.VALUE, {}).deserialize(topic, payload, headers)
  assert.deepStrictEqual([read.item, read.price.cents], [order.item, order.price.cents])
}

async function main() {
  const written = []
  for (const [kind, [Serializer, Deserializer, message, conf]] of Object.entries(FORMATS)) {
    await expectOrder(Deserializer, kind, Buffer.from(payloads[kind], 'hex'))
    for (const placement of [{}, { schemaIdSerializer: registry.HeaderSchemaIdSerializer }]) {
      const headers = {}
      const payload = await new Serializer(client(), registry.SerdeType.VALUE, { ...conf, ...placement }).serialize(kind, message, headers)
      await expectOrder(Deserializer, kind, payload, headers)
      const inHex = Object.entries(headers).map(([name, value]) => [name, value.toString('hex')])
      written.push({ kind, payload: payload.toString('hex'), headers: Object.fromEntries(inHex) })
    }
  }
  console.log(JSON.stringify(written))
}

main()
