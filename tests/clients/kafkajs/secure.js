// Writes one record and reads it back in a group, with TLS or SASL. tests/cluster/scenarios/secure_clients.py gives the settings on stdin.

'use strict'

const fs = require('node:fs')
const { createRequire } = require('node:module')
const path = require('node:path')

const { address, topic, mechanism, user, password, token, modules, ca, identity } = JSON.parse(fs.readFileSync(0, 'utf8'))
const { Kafka, logLevel } = createRequire(path.join(modules, 'here.js'))('kafkajs')

async function main() {
  const kafka = new Kafka({
    brokers: [address],
    logLevel: logLevel.NOTHING,
    ssl: ca ? { ca, ...(identity && { cert: identity, key: identity }) } : false,
    sasl: mechanism
      ? { mechanism: mechanism.toLowerCase(), username: user, password, oauthBearerProvider: async () => ({ value: token }) }
      : undefined,
  })
  const producer = kafka.producer()
  await producer.connect()
  await producer.send({ topic, messages: [{ value: topic }] })
  await producer.disconnect()
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 50 })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  const value = await new Promise((resolve, reject) => {
    consumer.run({ eachMessage: async ({ message }) => resolve(message.value.toString()) }).catch(reject)
  })
  await consumer.disconnect()
  console.log(value)
}

main().catch(error => {
  console.error(error)
  process.exit(1)
})
