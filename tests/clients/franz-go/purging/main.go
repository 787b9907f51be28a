// Produces the lines of standard input, one at a time. franz-go never adopts a topic that was created again: it fails the topic's records
// with UNKNOWN_TOPIC_ID until the application purges the topic, as this program does.
//
//	purging BOOTSTRAP TOPIC
package main

import (
	"bufio"
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	topic := os.Args[2]
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.DefaultProduceTopic(topic), kgo.MetadataMinAge(200*time.Millisecond))
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), " ")
		send := func() error {
			return client.ProduceSync(context.Background(), kgo.KeyStringRecord(key, value)).FirstErr()
		}
		err := send()
		for ; errors.Is(err, kerr.UnknownTopicID) || errors.Is(err, kerr.UnknownTopicOrPartition); err = send() {
			client.PurgeTopicsFromProducing(topic)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}
