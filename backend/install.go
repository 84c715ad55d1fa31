package backend

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"carillon/backend/xlaplugin"
	"carillon/internal/diskcache"
)

// Install returns the path of the plugin for o.Name, in the version that Carillon pins, and installs it first if
// needed. Auto means the CPU plugin. The machine need not have the device. But if it has a GPU that cannot run the
// plugin, Install fails before downloading.
func Install(ctx context.Context, o Options) (path string, err error) {
	if o, err = o.withDefaults(); err != nil {
		return "", err
	}
	if d, ok := acceleratorOf(o.Name); ok {
		if err := d.check(ctx, o); err != nil {
			return "", err
		}
		return o.install(ctx, d.bundle)
	}

	b, err := xlaplugin.CPU(runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return "", err
	}
	return o.install(ctx, b)
}

// CheckXLA lets a caller that will need XLA later fail early. It installs the CPU plugin if needed, without opening it, and
// wraps a failure in ErrNoXLA. It does nothing unless o.Name is Auto and this build has XLA.
func CheckXLA(ctx context.Context, o Options) error {
	if cmp.Or(o.Name, Auto) != Auto || !HasXLA() {
		return nil
	}
	if _, err := Install(ctx, o); err != nil {
		return fmt.Errorf("%w: %w", ErrNoXLA, err)
	}
	return nil
}

// InstallFor prepares this process to compile for a kind of device that the machine need not have. It installs the
// bundle b (a plugin and its dependencies) if needed, sets the environment variables that Open would set for that
// device, and returns the plugin's path.
func InstallFor(ctx context.Context, kind string, b xlaplugin.Bundle, o Options) (plugin string, err error) {
	if o, err = o.withDefaults(); err != nil {
		return "", err
	}
	if plugin, err = o.install(ctx, b); err != nil {
		return "", err
	}

	d, _ := acceleratorOf(kind)
	openMu.Lock()
	defer openMu.Unlock()
	err = setEnvironment(d.settings(o.Threads, plugin, os.Environ()), o.Log)
	return plugin, err
}

// install returns the path of a bundle's plugin, and installs the bundle first if needed. The plugin's file is verified.
func (o Options) install(ctx context.Context, b xlaplugin.Bundle) (string, error) {
	if path := o.installed(b); path != "" {
		return path, nil
	}

	in, err := o.installer(b)
	if err != nil {
		return "", err
	}
	return in.Run(ctx)
}

// installed returns the path of a bundle's library, or "" if it is not found. It writes nothing, so it also
// works with read-only directories.
func (o Options) installed(b xlaplugin.Bundle) string {
	if o.PluginDir != "" {
		// Only o.PluginDir may be used, so skip the caches. Installer.Run finds a plugin that is already there.
		return ""
	}

	var dirs []string
	if home := diskcache.Home(); home != "" && o.CacheDir == "" {
		dirs = append(dirs, filepath.Join(home, pluginSubdir))
	}
	if cache, err := o.cacheDir(); err == nil {
		dirs = append(dirs, filepath.Join(cache, pluginSubdir))
	}
	return b.Find(dirs...)
}

// pluginSubdir is the subdirectory of the cache that holds the plugins.
const pluginSubdir = "xla"

func (o Options) installer(b xlaplugin.Bundle) (xlaplugin.Installer, error) {
	dir := o.PluginDir
	if dir == "" {
		cache, err := o.cacheDir()
		if err != nil {
			return xlaplugin.Installer{}, err
		}
		dir = filepath.Join(cache, pluginSubdir)
	}

	o.Source.Offline = o.Offline
	return xlaplugin.New(b, dir, o.Source, o.Progress), nil
}

// cacheDir returns the cache directory. The path is absolute, because the dynamic linker and processes with
// other working directories must find the same files.
func (o Options) cacheDir() (dir string, err error) {
	dir = o.CacheDir
	if dir == "" {
		if dir, err = diskcache.Root(); err != nil {
			return "", err
		}
	}

	if dir, err = filepath.Abs(dir); err != nil {
		return "", fmt.Errorf("cache directory: %w", err)
	}
	return dir, nil
}
