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

	"carillon/backend/fakegpu"
	"carillon/backend/offload"
	"carillon/internal/flash"
)

// OnDevice returns a Backend for the first device of a compute backend that the caller has opened. Package offload
// keeps at most c.Memory bytes on that device. log must not be nil.
func OnDevice(device compute.Backend, c Choice, log *slog.Logger) *Backend {
	c.Devices = []int{0}
	return onDevices(c, log, func(int, *offload.Options) compute.Backend { return device })
}

// onDevices returns the Backend for c.Devices. Package offload keeps at most c.Memory bytes on each device.
// backendOf returns the compute backend for a device number, and may modify that device's offload options.
func onDevices(c Choice, log *slog.Logger, backendOf func(number int, o *offload.Options) compute.Backend) *Backend {
	var all []*Backend
	for _, number := range c.Devices {
		o := offload.Options{
			Number:    compute.DeviceNum(number),
			Limit:     c.Memory,
			Log:       log.With("device", number),
			Temporary: temporaryBytes,
		}
		be := backendOf(number, &o)
		all = append(all, &Backend{compute: offload.New(be, o), choice: c, number: number})
	}

	return &Backend{compute: all[0].compute, choice: c, number: all[0].number, devices: all}
}

// Devices returns a Backend for each usable GPU or TPU chip; b itself computes on the first one. They share
// their compiled programs, and are closed with b. If b computes on the host, Devices returns only b.
func (b *Backend) Devices() []*Backend {
	if b.devices == nil {
		return []*Backend{b}
	}
	return b.devices
}

// Number returns the number of the device that b computes on, among those that its plugin sees.
func (b *Backend) Number() int { return b.number }

// Offload returns the manager of the device's memory, or nil if the backend computes in host memory.
func (b *Backend) Offload() *offload.Device {
	d, _ := b.compute.(*offload.Device)
	return d
}

// usable returns o.Devices, after checking that each number is below count. An empty o.Devices means all devices.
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

func (l *DeviceList) String() string { return joinInts(*l, ",") }

func joinInts(numbers []int, separator string) string {
	items := make([]string, len(numbers))
	for i, number := range numbers {
		items[i] = strconv.Itoa(number)
	}
	return strings.Join(items, separator)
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

// maxFakeGPUs is the largest N in the name "fakegpu:N".
const maxFakeGPUs = 16

// FailureEnv is the environment variable that simulates a faulty device: with 2@100, device 2 of the fake GPU fails
// after 100 programs. With 2@100:hang it hangs instead. See fakegpu.ParseFault for all kinds of fault.
const FailureEnv = "CARILLON_FAKEGPU_FAILS"

// fakeGPU wraps b, which computes on the host, in fake GPUs with o.Memory bytes each.
func (b *Backend) fakeGPU(o Options) (*Backend, error) {
	fault, err := fakegpu.ParseFault(os.Getenv(FailureEnv), o.fakeGPUs)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", FailureEnv, err)
	}

	size := "no limit on the memory"
	if o.Memory > 0 {
		size = humanize.Bytes(uint64(o.Memory))
	}
	c := Choice{
		Kind:         FakeGPU,
		FlashKernels: flash.All,
		Name:         fmt.Sprint(FakeGPU, ":", o.fakeGPUs),
		Threads:      b.choice.Threads,
		Memory:       o.Memory,
		Device:       "fake GPU",
	}
	c.Why = fmt.Sprintf("%s: the CPU in place of %s with %s (%s)", FakeGPU, english.Plural(o.fakeGPUs, "device", ""), size, b.choice.Why)
	if c.Devices, err = o.usable(o.fakeGPUs); err != nil {
		return nil, err
	}

	return onDevices(c, o.Log, func(number int, _ *offload.Options) compute.Backend {
		return fakegpu.New(b.compute, o.Memory, temporaryBytes, fault.Of(number))
	}), nil
}
