// Transactions with franz-go.
//
// Arguments: the bootstrap address, and the prefix of all names. The program prints what it saw as JSON.
// tests/src/applications/libraries.rs creates the topics, describes the steps, and checks the result.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	inputRecords = 3
	// The time for the whole program.
	patience = 90 * time.Second
	// The time in which a consumer looks for records that it should not get.
	lastLook = 300 * time.Millisecond
)

var (
	broker  = kgo.SeedBrokers(os.Args[1])
	prefix  = os.Args[2]
	letters = prefix + "letters"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func newWriter() *kgo.Client {
	return must(kgo.NewClient(broker, kgo.TransactionalID(prefix+"writer"), kgo.RecordPartitioner(kgo.ManualPartitioner())))
}

func beginWith(ctx context.Context, writer *kgo.Client, letter string) {
	check(writer.BeginTransaction())
	first := &kgo.Record{Topic: letters, Partition: 0, Value: []byte(letter)}
	second := &kgo.Record{Topic: letters, Partition: 1, Value: []byte(letter)}
	check(writer.ProduceSync(ctx, first, second).FirstErr())
}

// readLetters returns the letters of each partition, when both have reached last.
func readLetters(ctx context.Context, isolation kgo.IsolationLevel, last string) (found [2]string) {
	reader := must(kgo.NewClient(broker, kgo.ConsumeTopics(letters), kgo.FetchIsolationLevel(isolation)))
	defer reader.Close()
	note := func(record *kgo.Record) { found[record.Partition] += string(record.Value) }
	for !strings.Contains(found[0], last) || !strings.Contains(found[1], last) {
		fetches := reader.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(note)
	}
	brief, cancel := context.WithTimeout(ctx, lastLook)
	defer cancel()
	reader.PollFetches(brief).EachRecord(note)
	return found
}

func outcome(err error) string {
	var refusal *kerr.Error
	if errors.As(err, &refusal) {
		return refusal.Message
	}
	check(err)
	return "succeeded"
}

func commitAbortAndFence(ctx context.Context, seen map[string]any) {
	old, successor := newWriter(), newWriter()
	defer old.Close()
	defer successor.Close()
	for _, letter := range []string{"a", "b", "c"} {
		beginWith(ctx, old, letter)
		check(old.EndTransaction(ctx, kgo.TransactionEndTry(letter != "b")))
	}
	beginWith(ctx, old, "d")
	seen["committed while open"] = readLetters(ctx, kgo.ReadCommitted(), "c")
	seen["uncommitted while open"] = readLetters(ctx, kgo.ReadUncommitted(), "d")
	_, _, err := successor.ProducerID(ctx)
	check(err)
	seen["commit of the old producer"] = outcome(old.EndTransaction(ctx, kgo.TryCommit))
	beginWith(ctx, successor, "e")
	check(successor.EndTransaction(ctx, kgo.TryCommit))
	seen["committed at the end"] = readLetters(ctx, kgo.ReadCommitted(), "e")
}

// stableOffset returns the group's offset for the input, when no transaction can change it any more.
func stableOffset(ctx context.Context, client *kgo.Client) int64 {
	for {
		request := kmsg.NewPtrOffsetFetchRequest()
		request.Group, request.RequireStable = prefix+"copiers", true
		// A request for all topics would not show that a first offset is pending.
		request.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: prefix + "input", Partitions: []int32{0}}}
		response := must(request.RequestWith(ctx, client))
		check(kerr.ErrorForCode(response.ErrorCode))
		partition := response.Topics[0].Partitions[0]
		if partition.ErrorCode != kerr.UnstableOffsetCommit.Code {
			check(kerr.ErrorForCode(partition.ErrorCode))
			return partition.Offset
		}
	}
}

func copyWithOffsets(ctx context.Context, seen map[string]any) {
	session := must(kgo.NewGroupTransactSession(broker, kgo.TransactionalID(prefix+"copier"),
		kgo.ConsumerGroup(prefix+"copiers"), kgo.ConsumeTopics(prefix+"input"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(50*time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression())))
	defer session.Close()
	// After an abort, the session goes back to the committed offset by itself.
	for _, result := range []string{"abort", "commit"} {
		check(session.Begin())
		for range inputRecords {
			fetches := session.PollRecords(ctx, 1)
			for fetches.NumRecords() == 0 {
				check(fetches.Err())
				fetches = session.PollRecords(ctx, 1)
			}
			record := fetches.Records()[0]
			copied := &kgo.Record{Topic: prefix + "copy", Key: record.Key, Value: record.Value}
			check(session.ProduceSync(ctx, copied).FirstErr())
		}
		must(session.End(ctx, kgo.TransactionEndTry(result == "commit")))
		seen["offset after the "+result] = stableOffset(ctx, session.Client())
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	seen := map[string]any{}
	commitAbortAndFence(ctx, seen)
	copyWithOffsets(ctx, seen)
	check(json.NewEncoder(os.Stdout).Encode(seen))
}
