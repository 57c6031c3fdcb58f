// A plain poll loop of franz-go whose handler is a request to the story (stories/test_live_claims.py).
//
// Arguments: KIND BOOTSTRAP GROUP CLIENT_ID HANDLER_URL BATCH. The kind "franz-go-manual" commits after each batch.
package main

import (
	"context"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	isManual, bootstrap, group, id, handler := os.Args[1] == "franz-go-manual", os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	batch, err := strconv.Atoi(os.Args[6])
	if err != nil {
		log.Fatal(err)
	}
	commits := kgo.AutoCommitInterval(100 * time.Millisecond)
	if isManual {
		commits = kgo.DisableAutoCommit()
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.ConsumerGroup(group), kgo.ConsumeTopics(group), kgo.ClientID(id),
		kgo.HeartbeatInterval(500*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond), commits)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollRecords(context.Background(), batch)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(record *kgo.Record) {
			answer, err := http.Get(handler + "/" + id + "/" + string(record.Value))
			if err != nil {
				log.Fatal(err)
			}
			answer.Body.Close()
		})
		if isManual {
			if err := client.CommitRecords(context.Background(), fetches.Records()...); err != nil {
				log.Print(err)
			}
		}
	}
}
