// Runs transactions with one client. Each line of standard input is "commit" or the topic of a record to send. The program answers
// "ok", or "aborted" if the step has failed and the client has aborted the transaction. Any other error ends the program.
//
//	transfer BOOTSTRAP TRANSACTIONAL_ID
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
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.TransactionalID(os.Args[2]),
		kgo.TransactionTimeout(10*time.Minute),
		kgo.MetadataMinAge(200*time.Millisecond),
	)
	must(err)
	ctx := context.Background()
	must(client.BeginTransaction())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		step, answer := lines.Text(), "ok"
		if step == "commit" {
			err = client.EndTransaction(ctx, kgo.TryCommit)
		} else {
			err = client.ProduceSync(ctx, &kgo.Record{Topic: step, Value: []byte(step)}).FirstErr()
		}
		if err != nil {
			log.Print(err)
			must(client.EndTransaction(ctx, kgo.TryAbort))
			answer = "aborted"
		}
		if err != nil || step == "commit" {
			must(client.BeginTransaction())
		}
		fmt.Println(answer)
	}
}
