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

// registry intercepts go-xla's calls to the plugins, and tracks their clients and programs. It caches compiled
// programs on disk. Programs with the same text, such as a model's blocks, are compiled and loaded only once.
type registry struct {
	compiled, loaded atomic.Int64 // number of programs that were compiled, and that came from the cache
	compiling        atomic.Int64 // number of programs that are being compiled or loaded
	opening          *client      // the client that go-xla is creating; guarded by openMu

	mu               sync.Mutex                    // guards the fields below
	clients          map[unsafe.Pointer]*client    // clients by PJRT handle
	shared           map[programID]unsafe.Pointer  // PJRT handles of the loaded programs
	users            map[unsafe.Pointer][]*client  // reference counts: a program's client is listed once for each reference
	allocators       map[unsafe.Pointer]*allocator // allocators by device handle
	machineDependent []string                      // the operations in CPU programs whose results may depend on the machine
}

// client holds the settings of one PJRT client.
type client struct {
	*plugin
	handle unsafe.Pointer // the PJRT_Client, once it is open
	cache  programCache
	onCPU  bool // whether the plugin is the pinned CPU plugin

	// asyncOffset is the byte offset of the switch for asynchronous dispatch in XLA's C++ client object, which
	// runOnCaller turns off. It is 0 if it is not known for this plugin.
	asyncOffset int
}

// programID names a program in this process.
type programID struct {
	client *client
	path   string // the program's file in the cache
}

// processRegistry is the registry of this process.
var processRegistry = &registry{
	clients:    map[unsafe.Pointer]*client{},
	shared:     map[programID]unsafe.Pointer{},
	users:      map[unsafe.Pointer][]*client{},
	allocators: map[unsafe.Pointer]*allocator{},
}

// Compilations returns how many programs XLA has compiled in this process, and how many it has loaded from the cache.
func Compilations() (compiled, loaded int) {
	return int(processRegistry.compiled.Load()), int(processRegistry.loaded.Load())
}

// IsCompiling reports whether XLA compiles a program in this process now.
func IsCompiling() bool { return processRegistry.compiling.Load() > 0 }

// open creates the client with the plugin at path. goXLAOptions go to go-xla, and options to the plugin.
// The caller must hold openMu.
func (c *client) open(path, goXLAOptions string, options pjrt.NamedValuesMap) (*xla.Backend, error) {
	p, err := openPlugin(path, !c.onCPU)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	c.plugin = p

	if c.onCPU {
		if err := c.registerKernels(); err != nil {
			return nil, fmt.Errorf("open %s: %w", path, err)
		}
	}

	// go-xla calls back into registry.create, which finds c in the field opening. The name is an absolute path, which keeps
	// go-xla from looking for other plugins.
	processRegistry.opening = c
	be, err := xla.NewWithOptions(p.name+goXLAOptions, options)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return be, nil
}

// create handles PJRT_Client_Create, and associates the new handle with reg.opening. It returns PJRT's error, or nil.
func (reg *registry) create(args unsafe.Pointer) unsafe.Pointer {
	handle, failure := reg.opening.create(args)
	if failure != nil {
		return failure
	}
	reg.opening.handle = handle
	if reg.opening.asyncOffset > 0 {
		runOnCaller(handle, reg.opening.asyncOffset)
	}

	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.clients[handle] = reg.opening
	return nil
}

func (reg *registry) clientOf(handle unsafe.Pointer) *client {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return reg.clients[handle]
}

// compile handles PJRT_Client_Compile. It reuses a program that this process has already loaded, or else loads the
// program from the disk cache, or else compiles it. It returns PJRT's error, or nil.
func (reg *registry) compile(r *compileRequest) unsafe.Pointer {
	reg.compiling.Add(1)
	defer reg.compiling.Add(-1)

	c := reg.clientOf(r.client)
	file := c.cache.file(r.texts())
	unlock := file.lock()
	defer unlock()

	id := programID{client: c, path: file.path}
	r.loaded = reg.use(id)
	if r.loaded != nil {
		return nil
	}

	if data := file.read(); data != nil {
		if c.load(r, data) {
			reg.loaded.Add(1)
			reg.share(id, r.loaded)
			reg.audit(c, data)
			return nil
		}
	}

	if failure := c.compile(r); failure != nil {
		return failure
	}
	reg.compiled.Add(1)
	reg.share(id, r.loaded)
	c.serialize(r.loaded, func(data []byte) {
		file.write(data)
		reg.audit(c, data)
	})
	return nil
}

// use adds a reference to a loaded program and returns its handle, or nil if the program is not loaded.
func (reg *registry) use(id programID) unsafe.Pointer {
	reg.mu.Lock()
	defer reg.mu.Unlock()

	loaded := reg.shared[id]
	if loaded != nil {
		reg.users[loaded] = append(reg.users[loaded], id.client)
	}
	return loaded
}

// share registers a newly loaded program, with one reference.
func (reg *registry) share(id programID, loaded unsafe.Pointer) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	reg.shared[id] = loaded
	reg.users[loaded] = []*client{id.client}
}

// allocatorOf creates and registers the allocator for one of the client's devices.
func (c *client) allocatorOf(device unsafe.Pointer) *allocator {
	a := &allocator{plugin: c.plugin, device: device, launched: make(chan struct{}, 1)}

	processRegistry.mu.Lock()
	defer processRegistry.mu.Unlock()
	processRegistry.allocators[a.device] = a
	return a
}

// execute launches a program, and then signals on the allocator's Launched channel that the program has allocated its
// memory. It returns PJRT's error, or nil.
func (reg *registry) execute(r *executeRequest) unsafe.Pointer {
	reg.mu.Lock()
	c := reg.users[r.loaded][0]
	a := reg.allocators[r.device]
	reg.mu.Unlock()

	failure := c.launch(r)
	if a != nil {
		select {
		case a.launched <- struct{}{}:
		default:
		}
	}
	return failure
}

// free drops a reference to a program, and destroys the program after the last one. It returns PJRT's error, or nil.
func (reg *registry) free(args unsafe.Pointer) unsafe.Pointer {
	loaded := loadedIn(args)
	reg.mu.Lock()
	defer reg.mu.Unlock()

	users := reg.users[loaded]
	reg.users[loaded] = users[1:]
	if len(users) > 1 {
		return nil
	}

	delete(reg.users, loaded)
	maps.DeleteFunc(reg.shared, func(_ programID, p unsafe.Pointer) bool { return p == loaded })
	return users[0].free(args)
}

// programCache returns the user's cache of compiled programs. The dependencies, such as the plugin and its
// flags, become part of each program's cache key.
func (o Options) programCache(dependencies ...any) programCache {
	c := programCache{dir: o.ProgramDir, commonKey: fmt.Sprintln(dependencies...)}
	if c.dir != "" {
		return c
	}

	dir, err := o.cacheDir()
	if err != nil {
		o.Log.Warn("compiled programs are not cached", "error", err)
		dir = os.DevNull // This disables the cache, because no file can exist below it.
	}
	c.dir = filepath.Join(dir, "programs")
	return c
}
