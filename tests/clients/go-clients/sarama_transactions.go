package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/IBM/sarama"
)

func transactionalProducer(brokers []string, id string, version sarama.KafkaVersion) sarama.SyncProducer {
	config := saramaConfig()
	config.Version = version
	config.Producer.Idempotent, config.Net.MaxOpenRequests = true, 1
	config.Producer.RequiredAcks, config.Producer.Return.Successes = sarama.WaitForAll, true
	config.Producer.Retry.Max = 100
	config.Producer.Transaction.ID, config.Producer.Transaction.Timeout = id, 10*time.Minute
	producer, err := sarama.NewSyncProducer(brokers, config)
	must(err)
	return producer
}

// transfer has the input and output of tests/clients/franz-go/transfer.
func transfer(brokers []string, id, kafkaVersion string) {
	version, err := sarama.ParseKafkaVersion(kafkaVersion)
	must(err)
	producer := transactionalProducer(brokers, id, version)
	must(producer.BeginTxn())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		step, answer := lines.Text(), "ok"
		if step == "commit" {
			err = producer.CommitTxn()
		} else {
			_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: step, Value: sarama.StringEncoder(step)})
		}
		if err != nil {
			log.Print(err)
			must(producer.AbortTxn())
			answer = "aborted"
		}
		if err != nil || step == "commit" {
			must(producer.BeginTxn())
		}
		fmt.Println(answer)
	}
}

// copier copies each record in a transaction of its own. AddMessageToTxn always commits the leader epoch 0.
type copier struct {
	saramaClient
	producer sarama.SyncProducer
	group    string
}

func copyRecords(from target, name string) {
	config := saramaConfig()
	config.Consumer.IsolationLevel, config.Consumer.Offsets.AutoCommit.Enable = sarama.ReadCommitted, false
	// A restarted program replaces its predecessor without waiting for the session timeout.
	config.Consumer.Group.InstanceId = name
	group, err := sarama.NewConsumerGroup(from.brokers, name, config)
	must(err)
	handler := copier{saramaClient{from}, transactionalProducer(from.brokers, name, sarama.DefaultVersion), name}
	go func() { must(<-group.Errors()) }()
	for {
		must(group.Consume(context.Background(), []string{from.topic}, handler))
	}
}

func (c copier) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		must(c.producer.BeginTxn())
		_, _, err := c.producer.SendMessage(&sarama.ProducerMessage{Topic: c.topic + "-copy", Value: sarama.ByteEncoder(message.Value)})
		must(err)
		must(c.producer.AddMessageToTxn(message, c.group, nil))
		must(c.producer.CommitTxn())
		show(message.Offset, message.Key, message.Value)
	}
	return nil
}
