package spot

import (
	"context"
	"net/http"
	"sync"
	"time"

	"cloud.google.com/go/compute/metadata"
)

// googleTimeout is longer than timeout_sec below, after which the service answers that
// nothing has changed.
const googleTimeout = 90 * time.Second

func runsOnGoogle(firmware func(name string) string) bool {
	return firmware("sys_vendor") == "Google" || firmware("product_name") == "Google Compute Engine"
}

// watchGoogle waits for changes on the metadata server: a preemption, which is announced 30
// seconds ahead, and host maintenance. GCE_METADATA_HOST replaces the server's address.
// (Google Cloud, Compute Engine: "Preemption detection", "Host maintenance events".)
func watchGoogle(ctx context.Context, notify func(Notice)) {
	client := metadata.NewClient(&http.Client{Timeout: googleTimeout})
	var wg sync.WaitGroup
	follow := func(key string, notice func(value string) (Notice, bool)) {
		wg.Go(func() {
			poll(ctx, pollInterval, func() {
				_ = client.SubscribeWithContext(ctx, key+"?timeout_sec=60", func(_ context.Context, value string, _ bool) error {
					if n, ok := notice(value); ok {
						notify(n)
					}
					return ctx.Err()
				})
			})
		})
	}
	follow("instance/preempted", func(value string) (Notice, bool) {
		return Notice{Cloud: Google, Event: "preempted", Leave: true}, value == "TRUE"
	})
	follow("instance/maintenance-event", func(value string) (Notice, bool) {
		return Notice{Cloud: Google, Event: "host maintenance (" + value + ")", Leave: value == "TERMINATE_ON_HOST_MAINTENANCE"},
			value != "NONE" && value != ""
	})
	wg.Wait()
}
