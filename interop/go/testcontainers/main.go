// Starts the image with the Kafka module of Testcontainers, and prints a record that went through it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	container, err := kafka.Run(ctx, os.Args[1], kafka.WithClusterID("test-cluster"))
	check(err)
	brokers, err := container.Brokers(ctx)
	check(err)
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
	)
	check(err)
	check(client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("first")}).FirstErr())
	var records []*kgo.Record
	for len(records) == 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		records = fetches.Records()
	}
	client.Close()
	check(container.Terminate(ctx))
	fmt.Println(string(records[0].Value))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
