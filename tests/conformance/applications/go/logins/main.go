// Writes and reads with franz-go over secured listeners. tests/src/secured/libraries.rs describes input and output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	// The time for all records of a job, and between two.
	patience = 60 * time.Second
	pause    = 100 * time.Millisecond
)

type job struct {
	Topic  string
	Values []string
	// The names are those of librdkafka.
	Settings map[string]string
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func bearerToken(settings map[string]string) string {
	endpoint := must(url.Parse(settings["sasl.oauthbearer.token.endpoint.url"]))
	endpoint.User = url.UserPassword(settings["sasl.oauthbearer.client.id"], settings["sasl.oauthbearer.client.secret"])
	response := must(http.PostForm(endpoint.String(), url.Values{"grant_type": {"client_credentials"}}))
	defer response.Body.Close()
	var body map[string]any
	check(json.NewDecoder(response.Body).Decode(&body))
	return body["access_token"].(string)
}

func mechanisms(settings map[string]string) []sasl.Mechanism {
	user := scram.Auth{User: settings["sasl.username"], Pass: settings["sasl.password"], IsToken: settings["tokenauth"] != ""}
	switch settings["sasl.mechanism"] {
	case "PLAIN":
		return []sasl.Mechanism{plain.Auth{User: user.User, Pass: user.Pass}.AsMechanism()}
	case "SCRAM-SHA-256":
		return []sasl.Mechanism{user.AsSha256Mechanism()}
	case "SCRAM-SHA-512":
		return []sasl.Mechanism{user.AsSha512Mechanism()}
	case "OAUTHBEARER":
		return []sasl.Mechanism{oauth.Auth{Token: bearerToken(settings)}.AsMechanism()}
	}
	return nil
}

func roundTrips(job job) (read []string) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(job.Settings["ssl.ca.location"])))
	if key := job.Settings["ssl.key.location"]; key != "" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(job.Settings["ssl.certificate.location"], key))}
	}
	client := must(kgo.NewClient(kgo.SeedBrokers(job.Settings["bootstrap.servers"]), kgo.DialTLSConfig(config),
		kgo.SASL(mechanisms(job.Settings)...), kgo.ConsumeTopics(job.Topic)))
	defer client.Close()
	for _, value := range job.Values {
		check(client.ProduceSync(ctx, &kgo.Record{Topic: job.Topic, Value: []byte(value)}).FirstErr())
		for before := len(read); len(read) == before; {
			fetches := client.PollFetches(ctx)
			check(fetches.Err())
			fetches.EachRecord(func(record *kgo.Record) { read = append(read, string(record.Value)) })
		}
		time.Sleep(pause)
	}
	return read
}

func main() {
	var jobs []job
	check(json.NewDecoder(os.Stdin).Decode(&jobs))
	read := make([][]string, len(jobs))
	var running sync.WaitGroup
	for index, job := range jobs {
		running.Go(func() { read[index] = roundTrips(job) })
	}
	running.Wait()
	check(json.NewEncoder(os.Stdout).Encode(read))
}
