package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/dustin/go-humanize"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/checkpoint/upload"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/internal/hostmemory"
	"carillon/internal/safetensors"
	"carillon/internal/watchdog"
	"carillon/job"
	"carillon/model"
	"carillon/model/devices"
	"carillon/model/steptime"
	"carillon/train"
	"carillon/train/optim"
)

// compiler loads a job's base model, and compiles it for a real backend.
type compiler struct {
	Config
	log *slog.Logger
}

// compile implements Env.Compile. It downloads the base model from the store, unless the job was submitted on this
// machine, in which case spec.BaseModel is a local directory.
func (c compiler) compile(ctx context.Context, spec job.Spec, info wire.JobInfo, setState func(string)) (*Model, error) {
	if info.Model == "" {
		return c.compileDir(ctx, spec, spec.BaseModel, info, setState)
	}

	setState("fetching")
	store, err := openStore(ctx, info.Store)
	if err != nil {
		return nil, err
	}

	cache := filepath.Join(c.Cache, "models")
	dir, err := upload.Get(ctx, store, info.Model, cache, func(int64, int64) {})
	if err != nil {
		return nil, err
	}

	// Loading may fail because the cached copy of the model is damaged. After a failure, verify that copy and remove
	// it if it is damaged, so that the node's next start downloads it again.
	recheckCache := func(err error) error {
		if ctx.Err() != nil {
			return err
		}
		return errors.Join(err, upload.Recheck(ctx, store, info.Model, cache))
	}

	m, err := c.compileDir(ctx, spec, dir, info, setState)
	if err != nil {
		return nil, recheckCache(err)
	}
	if hex.EncodeToString(m.BaseHash[:]) != info.BaseHash {
		m.Close()
		return nil, recheckCache(fmt.Errorf("%s has hash %.8x, but the job's base model has %.16s", dir, m.BaseHash, info.BaseHash))
	}
	return m, nil
}

// compileDir opens the backend, loads the base model from dir and compiles the job's programs.
func (c compiler) compileDir(ctx context.Context, spec job.Spec, dir string, info wire.JobInfo, setState func(string)) (*Model, error) {
	settings := model.SettingsOf(spec)
	settings.BaseModel = dir

	setState("opening backend")
	opts := c.Backend
	opts.Threads = cmp.Or(spec.CPUThreads, opts.Threads)
	opts.Batches = spec.Lanes / max(1, spec.Nodes, spec.MinNodes)
	opts.MaxPool = info.Memory.GPUPool
	be, err := backend.Open(ctx, opts)
	if err != nil {
		return nil, errcode.Wrap(errcode.MachineFault, err)
	}
	c.log.Info("backend", "kind", be.Kind(), "why", be.Why())

	// An error on a GPU or TPU gets its own code, because it need not be the job's fault: the device may be broken, or
	// another program may hold its memory.
	withDeviceCode := func(err error) error {
		if backend.IsDevice(be.Kind()) {
			return errcode.Wrap(errcode.DeviceSetup, err)
		}
		return err
	}

	setState("loading")
	if settings, err = c.settingsOn(be, settings, info); err != nil {
		return nil, err
	}
	used, err := c.usableDevices(be, info.LeftOut)
	if err != nil {
		return nil, withDeviceCode(err)
	}

	memory := sync.OnceValues(func() (model.Memory, error) { return model.MemoryOn(be.Kind(), settings) })
	l, err := c.layoutOf(used, spec.Nodes, settings, memory)
	if err != nil {
		return nil, err
	}

	base, all, err := c.load(used, settings, l.spread)
	if err != nil {
		return nil, withDeviceCode(err)
	}

	setState("compiling")
	set, err := devices.NewSet(all, devices.Options{Settings: settings, Memory: memory, AllowPrograms: c.AllowPrograms, Log: c.log})
	if err != nil {
		return nil, err
	}
	fingerprint, err := fingerprintOf(set, spec, info.Fingerprint)
	if err != nil {
		return nil, withDeviceCode(err)
	}

	sharding, err := shardingOf(set, be.Choice(), settings, l, memory)
	if err != nil {
		return nil, withDeviceCode(err)
	}

	// Extra XLA flags can change the results of training even if the test batch comes out the same. Hash them into
	// the fingerprint, so that nodes with different flags do not match.
	flags := be.Choice().XLAFlags()
	if flags != "" {
		c.log.Warn("XLA has further flags, which may change the bits", backend.FlagsEnv, flags)
		fingerprint = sha256.Sum256(append(fingerprint[:], flags...))
	}

	compiled, loaded := backend.Compilations()
	c.log.Info("programs", "compiled", compiled, "from the cache", loaded)
	if found := backend.MachineDependent(); len(found) > 0 {
		c.log.Warn("other processor types may compute different bits, and would be refused", "operations", found)
	}

	s := &sessions{all: all, pool: set.Model.Pool, backend: be, settings: settings, log: c.log}
	m := &Model{
		Model:        set.Model,
		Loaded:       s,
		Sharding:     sharding,
		Params:       paramsOf(all[0]),
		Kind:         be.Choice().DeviceKind(),
		Fingerprint:  hex.EncodeToString(fingerprint[:]),
		XLAFlags:     flags,
		FlashFailure: settings.FlashFailure,
		Timeline:     startTimeline(be),
	}
	if backend.IsDevice(be.Kind()) {
		m.DeviceSettings = new(settings.DeviceSettings())
	}
	if settings.TaskType.Groups().Reference {
		m.KeepReference = s.keepReference
	}

	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(GCPercent(all[0].Size()))
	}
	m.BaseHash, err = base.Hash()
	return m, err
}

// settingsOn decides on bf16, flash attention and gradient checkpointing, unless the recipe has done so.
func (c compiler) settingsOn(be *backend.Backend, settings model.Settings, info wire.JobInfo) (model.Settings, error) {
	settings, err := settings.ForBackend(be.Choice(), info.DeviceSettings)
	if err != nil {
		return settings, err
	}

	// On a CPU, gradient checkpointing changes no bit, so it may follow the machine's memory.
	if be.Kind() == backend.CPU && info.Memory.NeedsCheckpointing(c.LocalNodes, hostmemory.Total()) {
		c.log.Warn("this machine has too little memory to keep all activations; turning on gradient checkpointing")
		settings.DeviceDefaults.GradientCheckpointingFrom = job.AllLengths
	}

	c.log.Info("device settings", "chosen", settings.DeviceSettings().String(), "int16", settings.Int16 && be.AddsInOrder())
	return settings, nil
}

// fingerprintOf computes the backend's fingerprint by running the job's test batches, which also compiles the job's
// programs. A watchdog turns a hanging device into an error.
func fingerprintOf(set *devices.Set, spec job.Spec, jobFingerprint string) ([32]byte, error) {
	q, err := allreduce.NewQuantizer(allreduce.Codec(spec.Compression), spec.Lanes)
	if err != nil {
		return [32]byte{}, err
	}

	var fingerprint [32]byte
	runTestBatches := func(func()) (err error) {
		fingerprint, err = set.Fingerprint(q, jobFingerprint)
		return err
	}

	var dog watchdog.Watchdog
	if err := dog.Run(0, runTestBatches); err != nil {
		return [32]byte{}, err
	}
	return fingerprint, nil
}

// usableDevices returns the devices that are not in leftOut.
func (c compiler) usableDevices(be *backend.Backend, leftOut []int) (used []*backend.Backend, _ error) {
	for _, device := range be.Devices() {
		if slices.Contains(leftOut, device.Number()) {
			c.log.Error("a device is left out of this job, because it has hung or computed wrongly", "device", device.Number())
			continue
		}
		used = append(used, device)
	}
	if len(used) == 0 {
		return nil, errors.New("all devices are left out of this job, because they have hung or computed wrongly")
	}
	return used, nil
}

// load loads the base model onto the devices, and applies the job's method, such as LoRA. It returns the first device's model, and a
// session for each device.
func (c compiler) load(used []*backend.Backend, settings model.Settings, spread steptime.Spread) (*model.Model, []*model.Session, error) {
	options := settings.Options()
	options.ShareDir = c.Weights
	options.SpreadLimit = spread.Limit
	if spread.Owned > 0 {
		c.log.Info("the frozen weights are spread over the devices", "each", humanize.Bytes(uint64(spread.Owned)))
	}

	models, err := model.LoadOn(used, settings.BaseModel, options)
	if err != nil {
		return nil, nil, err
	}

	// Hashing a large model takes seconds, so start it now. The caller's own call to Hash waits for the result.
	first := models[0]
	go func() { _, _ = first.Hash() }()

	var all []*model.Session
	var previous *model.Session // nil for the first device
	for _, m := range models {
		session, err := m.NewSessionBeside(previous, settings)
		if err != nil {
			return nil, nil, err
		}
		all = append(all, session)
		previous = session
	}

	if err := first.ShareError(); err != nil {
		c.log.Warn("cannot share the base weights with other nodes of this machine; using a private copy", "error", err)
	}
	return first, all, nil
}

func paramsOf(session *model.Session) (out []train.Param) {
	for _, p := range session.Params() {
		size := safetensors.Info{Shape: p.Shape}.Size()
		param := train.Param{Name: p.Name, Offset: p.Offset, Size: size, Decay: p.Decay, Rate: p.Rate}

		for _, rows := range p.NewTokens {
			param.Parts = append(param.Parts, optim.ParamGroup{From: rows.From, To: rows.To, Rate: p.TokenRate})
		}
		out = append(out, param)
	}
	return out
}
