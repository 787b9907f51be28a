// Produces and consumes lines with kafka-go or sarama. Any error ends the program.
//
//	go-clients kafka-go|sarama produce BOOTSTRAP TOPIC CODEC   reads "KEY VALUE", or "KEY" for a tombstone
//	go-clients kafka-go|sarama consume BOOTSTRAP TOPIC         prints "OFFSET KEY VALUE" of partition 0 until it is killed
//	go-clients kafka-go|sarama member BOOTSTRAP TOPIC GROUP    the same in a group; commits each record before it prints it
//	go-clients sarama copy BOOTSTRAP TOPIC GROUP               the same, and copies each record to TOPIC-copy in a transaction
//	go-clients sarama transfer BOOTSTRAP ID KAFKA_VERSION      runs the transactions that standard input describes
package main

import (
	"bufio"
	"bytes"
	"fmt"
	"log"
	"os"
	"strings"
)

type client interface {
	// producer returns a function that sends one record and waits for its acknowledgement.
	producer(codec string) func(key, value []byte)
	consume()
	member(group string)
}

type target struct {
	brokers []string
	topic   string
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func show(offset int64, key, value []byte) {
	fmt.Printf("%d %s %s\n", offset, key, value)
}

func main() {
	at := target{strings.Split(os.Args[3], ","), os.Args[4]}
	chosen := map[string]client{"kafka-go": kafkaGo{at}, "sarama": saramaClient{at}}[os.Args[1]]
	switch os.Args[2] {
	case "produce":
		send := chosen.producer(os.Args[5])
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			key, value, _ := bytes.Cut([]byte(lines.Text()), []byte(" "))
			send(key, value)
		}
	case "consume":
		chosen.consume()
	case "member":
		chosen.member(os.Args[5])
	case "copy":
		copyRecords(at, os.Args[5])
	case "transfer":
		transfer(at.brokers, os.Args[4], os.Args[5])
	default:
		log.Fatalf("unknown command %s", os.Args[2])
	}
}
