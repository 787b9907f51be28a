// Writes a nested Protobuf message, and prints the record in hex. Usage: nested.js URL TOPIC BASE64_FILE_DESCRIPTOR

const { create, createFileRegistry, createMutableRegistry, fromBinary } = require('@bufbuild/protobuf')
const { FileDescriptorProtoSchema } = require('@bufbuild/protobuf/wkt')
const { ProtobufSerializer, SchemaRegistryClient, SerdeType } = require('@confluentinc/schemaregistry')

const [url, topic, descriptor] = process.argv.slice(2)
const file = fromBinary(FileDescriptorProtoSchema, Buffer.from(descriptor, 'base64'))
const registry = createMutableRegistry(createFileRegistry(file, () => undefined))

new ProtobufSerializer(new SchemaRegistryClient({ baseURLs: [url] }), SerdeType.VALUE, { autoRegisterSchemas: true, registry })
  .serialize(topic, create(registry.getMessage('Event.Refunded'), { refunded: 5 }))
  .then((record) => console.log(record.toString('hex')))
