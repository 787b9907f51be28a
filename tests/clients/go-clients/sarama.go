package main

import (
	"context"

	"github.com/IBM/sarama"
)

type saramaClient struct{ target }

func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Consumer.Return.Errors = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	return config
}

func (c saramaClient) producer(codec string) func(key, value []byte) {
	config := saramaConfig()
	config.Producer.Idempotent, config.Net.MaxOpenRequests = true, 1
	config.Producer.RequiredAcks, config.Producer.Return.Successes = sarama.WaitForAll, true
	config.Producer.Retry.Max = 100
	must(config.Producer.Compression.UnmarshalText([]byte(codec)))
	producer, err := sarama.NewSyncProducer(c.brokers, config)
	must(err)
	return func(key, value []byte) {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: c.topic, Key: sarama.ByteEncoder(key), Value: sarama.ByteEncoder(value)})
		must(err)
	}
}

func (c saramaClient) consume() {
	consumer, err := sarama.NewConsumer(c.brokers, saramaConfig())
	must(err)
	partition, err := consumer.ConsumePartition(c.topic, 0, sarama.OffsetOldest)
	must(err)
	go func() { must(<-partition.Errors()) }()
	for message := range partition.Messages() {
		show(message.Offset, message.Key, message.Value)
	}
}

func (c saramaClient) member(name string) {
	group, err := sarama.NewConsumerGroup(c.brokers, name, saramaConfig())
	must(err)
	go func() { must(<-group.Errors()) }()
	for {
		must(group.Consume(context.Background(), []string{c.topic}, c))
	}
}

func (saramaClient) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaClient) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (saramaClient) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		session.Commit()
		show(message.Offset, message.Key, message.Value)
	}
	return nil
}
