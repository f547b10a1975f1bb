// A producer of franz-go that sends a record for each line of its input.
//
// tests/src/cluster/failover/clients.rs describes the arguments and the lines.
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

func option(setting string) kgo.Opt {
	name, text, _ := strings.Cut(setting, "=")
	value, err := time.ParseDuration(text)
	option, isKnown := map[string]kgo.Opt{
		"DialTimeout":            kgo.DialTimeout(value),
		"MetadataMaxAge":         kgo.MetadataMaxAge(value),
		"MetadataMinAge":         kgo.MetadataMinAge(value),
		"ProduceRequestTimeout":  kgo.ProduceRequestTimeout(value),
		"RequestTimeoutOverhead": kgo.RequestTimeoutOverhead(value),
		"RetryBackoffFn":         kgo.RetryBackoffFn(func(int) time.Duration { return value }),
	}[name]
	if err != nil || !isKnown {
		log.Fatalf("%q is no known option with a duration", setting)
	}
	return option
}

func report(record *kgo.Record, err error) {
	if err == nil {
		fmt.Println(string(record.Value))
	} else {
		fmt.Println(string(record.Value), err)
	}
}

func main() {
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.DefaultProduceTopic(os.Args[2]),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}
	for _, setting := range os.Args[3:] {
		options = append(options, option(setting))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		var record kgo.Record
		if _, err := fmt.Sscan(input.Text(), &record.Value, &record.Partition); err != nil {
			log.Fatal(err)
		}
		client.Produce(context.Background(), &record, report)
	}
}
