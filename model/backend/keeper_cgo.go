//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/gomlx/go-xla/compute/xla"
	"github.com/gomlx/go-xla/pjrt"
)

// keeper compiles programs for the plugins, and keeps them in a cache. Programs with the same text,
// such as a model's block programs, are compiled and in memory once.
type keeper struct {
	compiled, loaded atomic.Int64 // number of programs that were compiled, and that came from the cache
	compiling        atomic.Int64 // number of programs that are being compiled or loaded
	opening          *client      // the one that go-xla is creating; guarded by openMu

	mu         sync.Mutex // guards the fields below
	clients    map[unsafe.Pointer]*client
	shared     map[programID]unsafe.Pointer
	users      map[unsafe.Pointer][]*client  // an element for each reference to a shared program
	allocators map[unsafe.Pointer]*allocator // by device
	foreign    []string                      // see MachineDependent
}

// client is a client of a plugin.
type client struct {
	*plugin
	cache programCache
	onCPU bool // it has the pinned plugin for the CPU

	asyncOffset int // see runOnCaller; 0 unless the plugin's hash is known
}

// programID names a program in this process.
type programID struct {
	client *client
	path   string // in the cache
}

// kept is the keeper of this process.
var kept = &keeper{
	clients:    map[unsafe.Pointer]*client{},
	shared:     map[programID]unsafe.Pointer{},
	users:      map[unsafe.Pointer][]*client{},
	allocators: map[unsafe.Pointer]*allocator{},
}

// Compilations returns how many programs XLA has compiled in this process, and how many it has loaded from the cache.
func Compilations() (compiled, loaded int) { return int(kept.compiled.Load()), int(kept.loaded.Load()) }

// IsCompiling reports whether XLA compiles a program in this process now.
func IsCompiling() bool { return kept.compiling.Load() > 0 }

// open opens the plugin in a file for c, with go-xla's options and the plugin's. openMu is held.
func (c *client) open(path, goXLAOptions string, options pjrt.NamedValuesMap) (be *xla.Backend, err error) {
	if c.plugin, err = openPlugin(path, !c.onCPU); err == nil && c.onCPU {
		err = c.registerKernels()
	}
	kept.opening = c
	if err == nil {
		be, err = xla.NewWithOptions(path+goXLAOptions, options) // an absolute path keeps go-xla from looking for other plugins
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return be, nil
}

// create creates the client that is being opened. It returns PJRT's error, or nil.
func (k *keeper) create(args unsafe.Pointer) unsafe.Pointer {
	handle, failure := k.opening.create(args)
	if failure != nil {
		return failure
	}
	if k.opening.asyncOffset > 0 {
		runOnCaller(handle, k.opening.asyncOffset)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.clients[handle] = k.opening
	return nil
}

func (k *keeper) clientOf(handle unsafe.Pointer) *client {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.clients[handle]
}

// compile finds a program in this process or in the cache, or compiles it. It returns PJRT's
// error, or nil.
func (k *keeper) compile(r *compileRequest) unsafe.Pointer {
	k.compiling.Add(1)
	defer k.compiling.Add(-1)
	c := k.clientOf(r.client)
	file := c.cache.file(r.texts())
	defer file.lock()()
	id := programID{client: c, path: file.path}
	if r.loaded = k.use(id); r.loaded != nil {
		return nil
	}
	if data := file.read(); data != nil && c.load(r, data) {
		k.loaded.Add(1)
		k.share(id, r.loaded)
		k.audit(c, data)
		return nil
	}
	if failure := c.compile(r); failure != nil {
		return failure
	}
	k.compiled.Add(1)
	k.share(id, r.loaded)
	c.serialize(r.loaded, func(data []byte) {
		file.write(data)
		k.audit(c, data)
	})
	return nil
}

// use returns a program that this process has, or nil.
func (k *keeper) use(id programID) unsafe.Pointer {
	k.mu.Lock()
	defer k.mu.Unlock()
	loaded := k.shared[id]
	if loaded != nil {
		k.users[loaded] = append(k.users[loaded], id.client)
	}
	return loaded
}

func (k *keeper) share(id programID, loaded unsafe.Pointer) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.shared[id] = loaded
	k.users[loaded] = []*client{id.client}
}

// allocatorOf returns the allocator of one of the client's devices.
func (c *client) allocatorOf(device *pjrt.Device) *allocator {
	a := &allocator{plugin: c.plugin, device: handleOf(device), launched: make(chan struct{}, 1)}

	kept.mu.Lock()
	defer kept.mu.Unlock()
	kept.allocators[a.device] = a
	return a
}

// execute launches a program, and tells its device's allocator. It returns PJRT's error, or nil.
func (k *keeper) execute(r *executeRequest) unsafe.Pointer {
	k.mu.Lock()
	c := k.users[r.loaded][0]
	a := k.allocators[r.device]
	k.mu.Unlock()

	failure := c.launch(r)
	if a != nil {
		select {
		case a.launched <- struct{}{}:
		default:
		}
	}
	return failure
}

// free frees a program when nobody uses it any more.
func (k *keeper) free(args unsafe.Pointer) unsafe.Pointer {
	loaded := loadedIn(args)
	k.mu.Lock()
	defer k.mu.Unlock()
	users := k.users[loaded]
	k.users[loaded] = users[1:]
	if len(users) > 1 {
		return nil
	}
	delete(k.users, loaded)
	maps.DeleteFunc(k.shared, func(_ programID, p unsafe.Pointer) bool { return p == loaded })
	return users[0].free(args)
}

// programCache returns the user's cache, for programs that depend on these things.
func (o Options) programCache(maker ...any) programCache {
	c := programCache{dir: o.ProgramDir, maker: fmt.Sprintln(maker...)}
	if c.dir != "" {
		return c
	}
	dir, err := o.cacheDir()
	if err != nil {
		o.Log.Warn("compiled programs are not cached", "error", err)
		dir = os.DevNull // no file can be read or written below it
	}
	c.dir = filepath.Join(dir, "programs")
	return c
}
