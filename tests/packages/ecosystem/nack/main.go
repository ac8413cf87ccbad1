// Reconciles a stream, a consumer, a bucket and an object store with the libraries and calls of
// the NACK controller: look, create, compare, update, compare, delete. NACK updates for ever what
// does not read back as it was answered.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"reflect"
	"time"

	"github.com/nats-io/jsm.go"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func same(got, want any) {
	if !reflect.DeepEqual(got, want) {
		log.Panicf("got %+v, want %+v", got, want)
	}
}

func main() {
	connection := must(nats.Connect(os.Args[1]))
	manager := must(jsm.New(connection, jsm.WithPedanticRequests(), jsm.WithTimeout(time.Minute)))
	_, err := manager.LoadStream("DECLARED")
	same(jsm.IsNatsError(err, 10059), true)
	stream := must(manager.NewStream("DECLARED", jsm.Subjects("declared.*"), jsm.FileStorage(), jsm.Replicas(3),
		jsm.MaxAge(time.Hour), jsm.DuplicateWindow(time.Minute), jsm.StreamMetadata(map[string]string{"team": "a"})))
	same(must(manager.LoadStream("DECLARED")).Configuration(), stream.Configuration())
	same(stream.UpdateConfiguration(stream.Configuration(), jsm.MaxMessages(1000)), nil)
	same(must(manager.LoadStream("DECLARED")).Configuration(), stream.Configuration())
	same(stream.MaxMsgs(), int64(1000))

	_, err = manager.LoadConsumer("DECLARED", "worker")
	same(jsm.IsNatsError(err, 10014), true)
	consumer := must(manager.NewConsumer("DECLARED", jsm.DurableName("worker"), jsm.AcknowledgeExplicit(),
		jsm.FilterStreamBySubject("declared.a"), jsm.MaxDeliveryAttempts(20)))
	same(must(manager.LoadConsumer("DECLARED", "worker")).Configuration(), consumer.Configuration())
	same(consumer.UpdateConfiguration(jsm.MaxAckPending(7)), nil)
	same(must(manager.LoadConsumer("DECLARED", "worker")).MaxAckPending(), 7)
	same(manager.DeleteConsumer("DECLARED", "worker"), nil)
	same(manager.DeleteStream("DECLARED"), nil)
	buckets(must(jetstream.New(connection)))
}

func buckets(js jetstream.JetStream) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err := js.Stream(ctx, "KV_declared")
	same(errors.Is(err, jetstream.ErrStreamNotFound), true)
	must(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "declared", Replicas: 3, Compression: true}))
	must(js.UpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "declared", Replicas: 3, History: 20}))
	same(must(js.Stream(ctx, "KV_declared")).CachedInfo().Config.MaxMsgsPerSubject, int64(20))
	same(js.DeleteKeyValue(ctx, "declared"), nil)

	must(js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "declared", Replicas: 3}))
	must(js.UpdateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "declared", Replicas: 3, TTL: time.Hour}))
	same(must(js.Stream(ctx, "OBJ_declared")).CachedInfo().Config.MaxAge, time.Hour)
	same(js.DeleteObjectStore(ctx, "declared"), nil)
}
