package main

import (
	"context"
	"log"
	"time"

	"github.com/segmentio/kafka-go"
)

type kafkaGo struct{ target }

func (c kafkaGo) producer(codec string) func(key, value []byte) {
	writer := &kafka.Writer{Addr: kafka.TCP(c.brokers...), Topic: c.topic, BatchSize: 1, RequiredAcks: kafka.RequireAll}
	must(writer.Compression.UnmarshalText([]byte(codec)))
	return func(key, value []byte) {
		must(writer.WriteMessages(context.Background(), kafka.Message{Key: key, Value: value}))
	}
}

func (c kafkaGo) consume() { c.member("") }

func (c kafkaGo) member(group string) {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: c.brokers, Topic: c.topic, GroupID: group, MaxWait: time.Second, ErrorLogger: kafka.LoggerFunc(log.Printf),
	})
	for {
		message, err := reader.ReadMessage(context.Background())
		must(err)
		show(message.Offset, message.Key, message.Value)
	}
}
