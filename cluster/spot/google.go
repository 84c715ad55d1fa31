package spot

import (
	"context"
	"sync"
	"time"

	"cloud.google.com/go/compute/metadata"
)

// googleTimeout must exceed the 60 seconds for which followGoogle's long polls wait for a change.
const googleTimeout = 90 * time.Second

func runsOnGoogle(firmware func(name string) string) bool {
	return firmware("sys_vendor") == "Google" || firmware("product_name") == "Google Compute Engine"
}

// monitorGoogle waits for changes on the metadata server: a preemption, which is announced 30
// seconds ahead, and host maintenance. GCE_METADATA_HOST replaces the server's address.
// (Google Cloud, Compute Engine: "Preemption detection", "Host maintenance events".)
func monitorGoogle(ctx context.Context, notify func(Notice)) {
	client := metadata.NewClient(metadataClient(googleTimeout))

	var wg sync.WaitGroup
	wg.Go(func() {
		followGoogle(ctx, client, "instance/preempted", func(value string) {
			if value == "TRUE" {
				notify(Notice{Cloud: Google, Event: "preempted", Leave: true})
			}
		})
	})
	wg.Go(func() {
		followGoogle(ctx, client, "instance/maintenance-event", func(value string) {
			if value != "NONE" && value != "" {
				terminates := value == "TERMINATE_ON_HOST_MAINTENANCE"
				notify(Notice{Cloud: Google, Event: "host maintenance (" + value + ")", Leave: terminates})
			}
		})
	})
	wg.Wait()
}

// followGoogle calls onValue with each value of a metadata key, until ctx ends. It subscribes again after an error.
func followGoogle(ctx context.Context, client *metadata.Client, key string, onValue func(value string)) {
	poll(ctx, pollInterval, func() {
		_ = client.SubscribeWithContext(ctx, key+"?timeout_sec=60", func(_ context.Context, value string, _ bool) error {
			onValue(value)
			return ctx.Err()
		})
	})
}
