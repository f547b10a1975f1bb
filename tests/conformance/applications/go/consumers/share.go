package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// shareCommand is one of the commands that tests/src/applications/share/program.rs describes.
type shareCommand struct {
	Consumer int
	Verb     string
	Topic    string
	Settings map[string]string
	WaitMs   int `json:"wait_ms"`
}

// shareConsumer accepts every record.
type shareConsumer struct {
	client   *kgo.Client
	lock     sync.Mutex
	failures []string
}

func openShareConsumer(command shareCommand) *shareConsumer {
	consumer := &shareConsumer{}
	client, err := kgo.NewClient(broker, kgo.ShareGroup(command.Settings["group.id"]), kgo.ConsumeTopics(command.Topic),
		kgo.FetchMaxWait(50*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond),
		// Nobody polls while the backlog is written. By default, franz-go closes the connection after 30 s, which ends the session.
		kgo.ConnIdleTimeout(10*time.Minute), kgo.ShareAckCallback(consumer.noteResults))
	check(err)
	consumer.client = client
	return consumer
}

func (c *shareConsumer) noteResults(_ *kgo.Client, results kgo.ShareAckResults) {
	c.lock.Lock()
	defer c.lock.Unlock()
	if err := results.Error(); err != nil {
		c.failures = append(c.failures, err.Error())
	}
}

func (c *shareConsumer) poll(wait time.Duration) []any {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	fetches := c.client.PollFetches(ctx)
	if err := fetches.Err(); !errors.Is(err, context.DeadlineExceeded) {
		check(err)
	}
	records := []any{}
	fetches.EachRecord(func(record *kgo.Record) {
		records = append(records, []any{record.Offset, record.DeliveryCount(), string(record.Value)})
		record.Ack(kgo.AckAccept)
	})
	return records
}

func (c *shareConsumer) commit() []string {
	check(c.client.FlushAcks(context.Background()))
	c.lock.Lock()
	defer c.lock.Unlock()
	return append([]string{}, c.failures...)
}

// runShare obeys commands until its input ends. The sender of the commands has the deadlines.
func runShare(context.Context) any {
	consumers := map[int]*shareConsumer{}
	for commands := json.NewDecoder(os.Stdin); commands.More(); {
		var command shareCommand
		check(commands.Decode(&command))
		var answer any
		switch consumer := consumers[command.Consumer]; command.Verb {
		case "open":
			consumers[command.Consumer] = openShareConsumer(command)
		case "poll":
			answer = consumer.poll(time.Duration(command.WaitMs) * time.Millisecond)
		case "commit-sync":
			answer = consumer.commit()
		case "close":
			consumer.client.Close()
		default:
			panic("unknown command: " + command.Verb)
		}
		check(json.NewEncoder(os.Stdout).Encode(answer))
	}
	return nil
}
