// Watermill over JetStream: it makes the stream, and a message that is refused comes again.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	"github.com/ThreeDotsLabs/watermill/message"
	client "github.com/nats-io/nats.go"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func main() {
	streams := nats.JetStreamConfig{AutoProvision: true, TrackMsgId: true, DurablePrefix: "mill",
		ConnectOptions: []client.JSOpt{client.MaxWait(time.Minute)}}
	subscriber, err := nats.NewSubscriber(nats.SubscriberConfig{URL: os.Args[1], QueueGroupPrefix: "mill", JetStream: streams}, nil)
	check(err)
	messages, err := subscriber.Subscribe(context.Background(), "grain")
	check(err)
	publisher, err := nats.NewPublisher(nats.PublisherConfig{URL: os.Args[1], JetStream: streams}, nil)
	check(err)
	for _, id := range []string{"rye", "rye", "oats"} {
		sack := message.NewMessage(id, []byte(id))
		sack.Metadata.Set("farm", "north")
		check(publisher.Publish("grain", sack))
	}
	for n, want := range []string{"rye", "oats", "oats"} {
		got := <-messages
		if string(got.Payload) != want || got.Metadata.Get("farm") != "north" {
			log.Panicf("delivery %d is %+v, want %s", n, got, want)
		}
		if n == 1 {
			got.Nack()
		} else {
			got.Ack()
		}
	}
}
