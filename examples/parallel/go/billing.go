// Billing bills the orders of each partition in parallel, and commits only up to the first unfinished order.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/IBM/sarama"
)

const (
	workers    = 8   // For each partition.
	pendingMax = 100 // How far a partition may run ahead of its first unfinished order.
	retryDelay = 500 * time.Millisecond
)

// bill stands for your own work, and reports it to the test server. A rebalance waits for it, so give it a timeout.
func bill(order *sarama.ConsumerMessage) error {
	time.Sleep(80 * time.Millisecond)
	report := fmt.Sprintf(`{"group": "billing", "topic": %q, "partition": %d, "offset": %d}`, order.Topic, order.Partition, order.Offset)
	client := http.Client{Timeout: 30 * time.Second}
	answer, err := client.Post(os.Getenv("MILEPOST_CONTROL")+"/processed", "application/json", strings.NewReader(report))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("not billed: %s", answer.Status)
	}
	return nil
}

func billUntilDone(session context.Context, order *sarama.ConsumerMessage) bool {
	for session.Err() == nil {
		err := bill(order)
		if err == nil {
			return true
		}
		log.Printf("order %d of partition %d failed: %v", order.Offset, order.Partition, err)
		time.Sleep(retryDelay)
	}
	return false
}

type job struct {
	order  *sarama.ConsumerMessage
	billed chan bool
}

// dispatch blocks while pending is full, and sarama then stops fetching the partition.
func dispatch(session context.Context, claim sarama.ConsumerGroupClaim, pending, queue chan<- job) {
	defer close(pending)
	defer close(queue)
	for order := range claim.Messages() {
		next := job{order, make(chan bool, 1)}
		select {
		case pending <- next:
			queue <- next
		case <-session.Done():
			return
		}
	}
}

type handler struct{}

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

// ConsumeClaim works on one partition until a rebalance, the loss of the partition or a shutdown ends the session.
// It then waits for the running orders. Sarama commits the marked offset periodically, and after the session.
// It needs an eager strategy, such as the default: a cooperative one ends only the claim, so the workers would go on.
func (handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	// Offsets have gaps, so the order of arrival decides which order is next. The loop below holds one more job.
	pending := make(chan job, pendingMax-1)
	queue := make(chan job)
	var running sync.WaitGroup
	running.Go(func() { dispatch(session.Context(), claim, pending, queue) })
	for range workers {
		running.Go(func() {
			for next := range queue {
				billed := billUntilDone(session.Context(), next.order)
				next.billed <- billed
			}
		})
	}

	for first := range pending {
		if !<-first.billed {
			break
		}
		session.MarkMessage(first.order, "")
	}
	running.Wait()
	return nil
}

func main() {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	// Sarama otherwise discards its errors, such as a refused commit.
	config.Consumer.Return.Errors = true
	// These short times only make a sweep quick. Remove them in production.
	config.Consumer.Offsets.AutoCommit.Interval = 200 * time.Millisecond
	config.Consumer.Group.Rebalance.Timeout = 6 * time.Second
	config.Consumer.Group.Heartbeat.Interval = 100 * time.Millisecond
	group, err := sarama.NewConsumerGroup(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ","), "billing", config)
	if err != nil {
		log.Fatal(err)
	}
	defer group.Close()
	go func() {
		for err := range group.Errors() {
			log.Print(err)
		}
	}()

	process, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	for process.Err() == nil {
		if err := group.Consume(process, []string{"orders"}, handler{}); err != nil {
			log.Print(err)
			time.Sleep(retryDelay)
		}
	}
}
