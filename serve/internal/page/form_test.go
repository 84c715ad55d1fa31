package page

import (
	"net/url"
	"strings"
	"testing"
)

func TestTheFirstWrongNumberIsReported(t *testing.T) {
	form := url.Values{"epochs": {"x"}, "batch_size": {"x"}, "learning_rate": {"x"}}
	for range 100 {
		if _, err := requestOf(form); err == nil || !strings.HasPrefix(err.Error(), "epochs:") {
			t.Fatalf("got the error %v; want one for epochs", err)
		}
	}
}
