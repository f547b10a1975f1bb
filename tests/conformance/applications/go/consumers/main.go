// Consumers of franz-go with the consumer protocol.
//
// Arguments: the program, the bootstrap address, and the prefix of all names. The result is printed as JSON.
// tests/src/applications/consumers.rs creates the topics, describes crowd and pattern, and checks their results.
// The program share has share consumers that take commands.
package main

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	crowdSize       = 50
	matchingRecords = 2
	// The time for the whole program.
	patience = 90 * time.Second
)

var (
	program = os.Args[1]
	broker  = kgo.SeedBrokers(os.Args[2])
	prefix  = os.Args[3]
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func newMember(more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(more, broker, kgo.ConsumerGroup(prefix+program), kgo.ServerSideBalancer(),
		kgo.DisableAutoCommit(), kgo.FetchMaxWait(500*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond))...)
	check(err)
	return client
}

// crowd holds what its members own and have read. The first index of owned and begun is the member.
type crowd struct {
	lock         sync.Mutex
	owned        [crowdSize][]int32
	begun        [crowdSize][crowdSize]bool
	firstOffsets [crowdSize][]int64
	finish       context.CancelFunc
}

// update makes a change, and ends the program if each member has its own partition and has read from it.
func (c *crowd) update(change func()) {
	c.lock.Lock()
	defer c.lock.Unlock()
	change()
	settled := map[int32]bool{}
	for member, owned := range c.owned {
		if len(owned) == 1 && c.begun[member][owned[0]] {
			settled[owned[0]] = true
		}
	}
	if len(settled) == crowdSize {
		c.finish()
	}
}

func (c *crowd) consume(ctx context.Context, member int) {
	topic := prefix + "crowd"
	assigned := func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		c.update(func() { c.owned[member] = append(c.owned[member], partitions[topic]...) })
	}
	revoked := func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		isRevoked := func(partition int32) bool { return slices.Contains(partitions[topic], partition) }
		c.update(func() { c.owned[member] = slices.DeleteFunc(c.owned[member], isRevoked) })
	}
	read := func(record *kgo.Record) {
		offsets := &c.firstOffsets[record.Partition]
		if !c.begun[member][record.Partition] && !slices.Contains(*offsets, record.Offset) {
			*offsets = append(*offsets, record.Offset)
		}
		c.begun[member][record.Partition] = true
	}
	client := newMember(kgo.ConsumeTopics(topic), kgo.OnPartitionsAssigned(assigned),
		kgo.OnPartitionsRevoked(revoked), kgo.OnPartitionsLost(revoked))
	defer client.Close()
	for fetches := client.PollFetches(ctx); ctx.Err() == nil; fetches = client.PollFetches(ctx) {
		check(fetches.Err())
		c.update(func() { fetches.EachRecord(read) })
	}
}

func runCrowd(ctx context.Context) any {
	running, finish := context.WithCancel(ctx)
	defer finish()
	all := crowd{finish: finish}
	var members sync.WaitGroup
	for member := range crowdSize {
		members.Go(func() { all.consume(running, member) })
	}
	members.Wait()
	check(ctx.Err())
	return all.firstOffsets
}

func runPattern(ctx context.Context) any {
	client := newMember(kgo.InstanceID("static"), kgo.ConsumeRegex(), kgo.ConsumeTopics("^"+prefix+"match-[0-9]+$"))
	defer client.Close()
	var values []string
	for len(values) < matchingRecords {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
	}
	check(client.CommitUncommittedOffsets(ctx))
	slices.Sort(values)
	return values
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	programs := map[string]func(context.Context) any{"crowd": runCrowd, "pattern": runPattern, "share": runShare}
	check(json.NewEncoder(os.Stdout).Encode(programs[program](ctx)))
}
