package hub

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"carillon/internal/download"
)

const (
	maxRetries = 3
	// maxDelay is the period over which the Hub counts its rate limits. If a server asks for a longer wait, retry gives up.
	maxDelay = 5 * time.Minute
)

// rateLimitReset finds the seconds until a limit is reset in a RateLimit header, such as `"api";r=0;t=55`.
var rateLimitReset = regexp.MustCompile(`;\s*t=(\d+)`)

// retry repeats a request that fails with HTTP status 429 or 5xx, up to maxRetries times.
func (c Client) retry(ctx context.Context, request func() error) error {
	for retries := 0; ; retries++ {
		err := request()
		delay, ok := retryDelay(err, retries)
		if !ok {
			return err
		}

		fmt.Fprintf(c.Progress, "%s is busy; trying again in %v\n", c.Endpoint, delay)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// retryDelay returns how long to wait before repeating a request that has failed with err. That is as long as the
// server asks, or else 1, 2 or 4 seconds, depending on the number of retries so far. ok is false if the request should
// not be repeated.
func retryDelay(err error, retries int) (delay time.Duration, ok bool) {
	refused, isRefusal := errors.AsType[*download.StatusError](err)
	if !isRefusal || retries == maxRetries {
		return 0, false
	}

	isLimited := refused.Code == http.StatusTooManyRequests
	if !isLimited && refused.Code < http.StatusInternalServerError {
		return 0, false
	}

	askedSeconds := refused.Header.Get("Retry-After")
	if reset := rateLimitReset.FindStringSubmatch(refused.Header.Get("RateLimit")); isLimited && reset != nil {
		askedSeconds = reset[1]
	}

	delay = time.Second << retries
	if seconds, err := strconv.ParseUint(askedSeconds, 10, 32); err == nil {
		delay = time.Duration(seconds) * time.Second
	}
	return delay, delay <= maxDelay
}
