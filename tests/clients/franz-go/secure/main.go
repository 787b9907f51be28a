// Writes one record and reads it back in a group, with TLS or SASL. tests/cluster/scenarios/secure_clients.py gives the settings on stdin.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	var settings struct{ Address, Topic, Mechanism, User, Password, Token, CA, Identity string }
	check(json.NewDecoder(os.Stdin).Decode(&settings))
	options := []kgo.Opt{kgo.SeedBrokers(settings.Address), kgo.ConsumerGroup(settings.Topic), kgo.ConsumeTopics(settings.Topic)}
	if settings.CA != "" {
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM([]byte(settings.CA))
		if settings.Identity != "" {
			identity, err := tls.X509KeyPair([]byte(settings.Identity), []byte(settings.Identity))
			check(err)
			config.Certificates = []tls.Certificate{identity}
		}
		options = append(options, kgo.DialTLSConfig(config))
	}
	password := scram.Auth{User: settings.User, Pass: settings.Password}
	mechanisms := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: settings.User, Pass: settings.Password}.AsMechanism(),
		"SCRAM-SHA-256": password.AsSha256Mechanism(),
		"SCRAM-SHA-512": password.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Auth{Token: settings.Token}.AsMechanism(),
	}
	if settings.Mechanism != "" {
		options = append(options, kgo.SASL(mechanisms[settings.Mechanism]))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Second)
	defer cancel()
	check(client.ProduceSync(ctx, &kgo.Record{Topic: settings.Topic, Value: []byte(settings.Topic)}).FirstErr())
	fetches := client.PollRecords(ctx, 1)
	check(fetches.Err())
	fmt.Println(string(fetches.Records()[0].Value))
}
