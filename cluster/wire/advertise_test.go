package wire

import (
	"errors"
	"net/netip"
	"regexp"
	"testing"

	"carillon/internal/testtool"
)

func TestChooseAdvertiseHost(t *testing.T) {
	unknown := coordinatorRoute{}
	remote := coordinatorRoute{host: "c1", source: netip.MustParseAddr("192.0.2.7")}
	own := coordinatorRoute{host: "c2", isLocal: true}
	loopback := coordinatorRoute{host: "localhost", isLocal: true}

	for want, routes := range map[string][]coordinatorRoute{
		"c2":        {remote, unknown, own},
		"192.0.2.7": {unknown, loopback, remote},
		"localhost": {unknown, loopback},
		"":          {unknown},
	} {
		if got := chooseAdvertiseHost(routes); got != want {
			t.Errorf("%+v: got %q, want %q", routes, got, want)
		}
	}
}

func TestALostAddressIsReplaced(t *testing.T) {
	const invalid = "nats://no..name:7400"
	if _, err := detectAdvertiseHost([]string{invalid}); !errors.Is(err, ErrOwnAddress) {
		t.Errorf("got %v, want %v", err, ErrOwnAddress)
	}

	a := &advertiser{host: "192.0.2.7", port: "7402", coordinators: []string{invalid, "nats://127.0.0.1:7400"}}
	testtool.Until(t, "the new address", func() bool { return a.url() == "nats://127.0.0.1:7402" })
}

func TestAnAdvertisedPortReplacesTheOneThatIsListenedOn(t *testing.T) {
	for advertised, want := range map[string]string{
		"203.0.113.7:40002": `^nats://203\.0\.113\.7:40002$`,
		"[fd00::2]:40002":   `^nats://\[fd00::2\]:40002$`,
		"fd00::2":           `^nats://\[fd00::2\]:\d+$`,
		"gpu1":              `^nats://gpu1:\d+$`,
		"gpu1:ssh":          "expected a port from 1 to 65535",
		"nats://gpu1:1":     "expected HOST or HOST:PORT",
	} {
		var got string
		if h, err := Serve(HubConfig{Listen: "127.0.0.1:0", Advertise: advertised, Log: quiet}); err != nil {
			got = err.Error()
		} else {
			got = h.Addr()
			h.Close()
		}

		if !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: got %s; want %s", advertised, got, want)
		}
	}
}
