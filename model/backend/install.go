package backend

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"carillon/internal/diskcache"
	"carillon/internal/xlaplugin"
)

// Install returns the path of the pinned plugin for o.Name, which it installs first if needed. Auto is the CPU's. A
// device need not be there; but if it is, and cannot run the plugin, nothing is downloaded.
func Install(ctx context.Context, o Options) (path string, err error) {
	if o, err = o.withDefaults(); err != nil {
		return "", err
	}
	if d, ok := deviceOf(o.Name); ok {
		return o.install(ctx, d, d.bundle)
	}
	b, err := xlaplugin.CPU(runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return "", err
	}
	return o.install(ctx, device{}, b)
}

// CheckXLA returns the error of RequireXLA for a missing plugin, without opening or testing anything.
func CheckXLA(ctx context.Context, o Options) error {
	if cmp.Or(o.Name, Auto) != Auto || !HasXLA() {
		return nil
	}
	if _, err := Install(ctx, o); err != nil {
		return fmt.Errorf("%w: %w", ErrNoXLA, err)
	}
	return nil
}

// InstallFor returns the plugin of a bundle for a kind of device, which it installs first if needed, and sets this
// process's environment as Open does for that device. It is for compiling without a device.
func InstallFor(ctx context.Context, kind string, b xlaplugin.Bundle, o Options) (plugin string, err error) {
	if o, err = o.withDefaults(); err != nil {
		return "", err
	}
	if plugin, err = o.install(ctx, device{}, b); err != nil {
		return "", err
	}
	d, _ := deviceOf(kind)
	openMu.Lock()
	defer openMu.Unlock()
	return plugin, setEnvironment(d.settings(o.Threads, plugin, os.Environ()), o.Log)
}

// install returns the library of a bundle for a device, or for the zero device. It has its pinned hash.
func (o Options) install(ctx context.Context, d device, b xlaplugin.Bundle) (string, error) {
	if err := d.check(ctx, o); err != nil {
		return "", err
	}
	if path := o.installed(b); path != "" {
		return path, nil
	}
	in, err := o.installer(b)
	if err != nil {
		return "", err
	}
	return in.Run(ctx)
}

// installed returns the library of a bundle, or "" if it must be installed. A read-only folder may have it.
func (o Options) installed(b xlaplugin.Bundle) string {
	if o.PluginDir != "" { // Installer.Run looks there
		return ""
	}
	var dirs []string
	if home := diskcache.Home(); home != "" && o.CacheDir == "" {
		dirs = append(dirs, filepath.Join(home, pluginFolder))
	}
	if cache, err := o.cacheDir(); err == nil {
		dirs = append(dirs, filepath.Join(cache, pluginFolder))
	}
	return b.Find(dirs...)
}

// pluginFolder is the folder of the plugins in the cache.
const pluginFolder = "xla"

func (o Options) installer(b xlaplugin.Bundle) (xlaplugin.Installer, error) {
	dir := o.PluginDir
	if dir == "" {
		cache, err := o.cacheDir()
		if err != nil {
			return xlaplugin.Installer{}, err
		}
		dir = filepath.Join(cache, pluginFolder)
	}
	o.Source.Offline = o.Offline
	return xlaplugin.New(b, dir, o.Source, o.Progress), nil
}

// cacheDir returns the cache's folder as an absolute path: the dynamic linker and processes started in other folders
// must find the same files.
func (o Options) cacheDir() (dir string, err error) {
	if dir = o.CacheDir; dir == "" {
		if dir, err = diskcache.Root(); err != nil {
			return "", err
		}
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", fmt.Errorf("cache folder: %w", err)
	}
	return dir, nil
}
