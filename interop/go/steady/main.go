// A producer and a group consumer of franz-go with default settings. harness/steady.py describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const pause = 50 * time.Millisecond

func main() {
	seeds, topic := kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), os.Args[2]
	go consume(seeds, topic)
	produce(seeds, topic)
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func produce(seeds kgo.Opt, topic string) {
	client := connect(seeds, kgo.DefaultProduceTopic(topic))
	report := func(record *kgo.Record, err error) {
		if err != nil {
			fmt.Println("failed", err)
			return
		}
		fmt.Println("produced", string(record.Value))
	}
	for {
		client.Produce(context.Background(), kgo.StringRecord(strconv.FormatInt(time.Now().UnixMilli(), 10)), report)
		time.Sleep(pause)
	}
}

func consume(seeds kgo.Opt, topic string) {
	// A callback for revoked partitions would replace the default one, which commits.
	lost := kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		fmt.Println("revoked", partitions)
	})
	client := connect(seeds, kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic), lost)
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println("consumed", string(record.Value)) })
	}
}
