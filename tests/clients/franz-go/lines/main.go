// Lines from standard input into a topic, or from a topic to standard output as a member of a group.
//
//	lines produce|consume BOOTSTRAP TOPIC
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx, consumes, topic := context.Background(), os.Args[1] == "consume", os.Args[3]
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(os.Args[2], ",")...), kgo.DefaultProduceTopic(topic), kgo.MetadataMinAge(200 * time.Millisecond)}
	if consumes {
		options = append(options, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), kgo.AutoCommitInterval(200*time.Millisecond))
	}
	client, err := kgo.NewClient(options...)
	must(err)
	for consumes {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		client.Produce(ctx, kgo.StringRecord(lines.Text()), func(_ *kgo.Record, err error) { must(err) })
	}
	must(client.Flush(ctx))
}
