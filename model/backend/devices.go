package backend

import (
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
	"github.com/gomlx/compute"

	"carillon/internal/model/fakegpu"
	"carillon/internal/model/offload"
)

// OnDevice returns the Backend that computes on the first device of a caller's own backend, whose memory is a cache of
// c.Memory bytes. log may not be nil.
func OnDevice(device compute.Backend, c Choice, log *slog.Logger) *Backend {
	c.Devices = []int{0}
	return onDevices(c, log, func(int, *offload.Options) compute.Backend { return device })
}

// onDevices returns the Backend for c.Devices, each with a cache of c.Memory bytes. backendOf returns the backend that has a device,
// and may change the options of its cache.
func onDevices(c Choice, log *slog.Logger, backendOf func(number int, o *offload.Options) compute.Backend) *Backend {
	var all []*Backend
	for _, number := range c.Devices {
		o := offload.Options{Number: compute.DeviceNum(number), Limit: c.Memory, Log: log.With("device", number), Temporary: temporaryBytes}
		be := backendOf(number, &o)
		all = append(all, &Backend{compute: offload.New(be, o), choice: c, number: number})
	}

	return &Backend{compute: all[0].compute, choice: c, number: all[0].number, devices: all}
}

// Devices returns a Backend for each GPU or TPU chip that may be used; for the host's cores, b itself. b computes on the
// first. They share their compiled programs, and are closed with b.
func (b *Backend) Devices() []*Backend {
	if b.devices == nil {
		return []*Backend{b}
	}
	return b.devices
}

// Number returns the number of the device that b computes on, among those that its plugin sees.
func (b *Backend) Number() int { return b.number }

// Offload returns the cache of a device's memory, or nil if the backend computes with the host's.
func (b *Backend) Offload() *offload.Device {
	d, _ := b.compute.(*offload.Device)
	return d
}

// usable returns o.Devices, or else all count devices.
func (o Options) usable(count int) ([]int, error) {
	for _, number := range o.Devices {
		if number < 0 || number >= count {
			return nil, fmt.Errorf("device %d does not exist; found %s", number, english.Plural(count, "device", ""))
		}
	}
	if len(o.Devices) > 0 {
		return o.Devices, nil
	}
	return sequence(count), nil
}

// sequence returns 0, 1, ..., n-1.
func sequence(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// DeviceList is a flag.Value for Options.Devices, as in 0,2,3.
type DeviceList []int

func (l *DeviceList) String() string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint([]int(*l)), "[]"), " ", ",")
}

// Set implements flag.Value.
func (l *DeviceList) Set(text string) error {
	for item := range strings.SplitSeq(text, ",") {
		number, err := strconv.Atoi(item)
		if err != nil {
			return err
		}
		*l = append(*l, number)
	}
	return nil
}

// maxFakeGPUs is the most devices that the fake GPU has.
const maxFakeGPUs = 16

// FailureEnv is the environment variable that simulates a faulty device: with 2@100, device 2 of the fake GPU fails
// after 100 programs. With 2@100:hang it hangs instead; fakegpu.ParseFault lists the others.
const FailureEnv = "CARILLON_FAKEGPU_FAILS"

// fakeGPU returns a backend on the host as a stand-in for devices with o.Memory bytes each.
func (b *Backend) fakeGPU(o Options) (_ *Backend, err error) {
	fault, err := fakegpu.ParseFault(os.Getenv(FailureEnv), o.fakeGPUs)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", FailureEnv, err)
	}
	size := "no limit on the memory"
	if o.Memory > 0 {
		size = humanize.Bytes(uint64(o.Memory))
	}
	c := Choice{Kind: FakeGPU, Name: fmt.Sprint(FakeGPU, ":", o.fakeGPUs), Threads: b.choice.Threads, Memory: o.Memory, Device: "fake GPU"}
	c.Why = fmt.Sprintf("%s: the CPU in place of %s with %s (%s)", FakeGPU, english.Plural(o.fakeGPUs, "device", ""), size, b.choice.Why)
	if c.Devices, err = o.usable(o.fakeGPUs); err != nil {
		return nil, err
	}
	return onDevices(c, o.Log, func(number int, _ *offload.Options) compute.Backend {
		return fakegpu.New(b.compute, o.Memory, temporaryBytes, fault.Of(number))
	}), nil
}
