package cache

import (
	"errors"
	"io"
	"os"

	"carillon/internal/diskcache"
	"carillon/internal/diskspace"
	"carillon/internal/durable"
)

// File creates the file at path, and returns its hash. It copies the file that is cached under key, if hashOf gives the hash that was
// cached with it. Otherwise it calls write, which creates the file and returns its hash, and caches a copy.
//
// A hard link would save the copy, but a program that writes into path would then change the cache, and each other link.
func File[H comparable](c *Cache, key Key, path string, write func() (H, error), hashOf func(path string) (H, error)) (H, error) {
	if c == nil {
		return write()
	}

	isWritten := false
	hash, err := Value(c, key, func() (H, error) {
		isWritten = true
		return write()
	})
	if err != nil {
		return hash, err
	}

	if !isWritten {
		isRight := func(copied string) bool {
			got, err := hashOf(copied)
			return err == nil && got == hash
		}
		if c.copyOut(fileKey(hash), path, isRight) == nil {
			return hash, nil
		}

		if hash, err = write(); err != nil {
			return hash, err
		}
	}

	_ = c.copyIn(fileKey(hash), path) // Without the copy, the file is only written again.
	return hash, nil
}

func fileKey(hash any) Key { return KeyOf("file", hash) }

// copyOut replaces the file at path by a copy of an entry, if isRight accepts that copy.
func (c *Cache) copyOut(key Key, path string, isRight func(copied string) bool) error {
	from, err := os.Open(c.path(key))
	if err != nil {
		return err
	}
	defer from.Close()
	diskcache.Touch(from.Name())

	to, err := durable.Create(path, 0o644)
	if err != nil {
		return err
	}
	defer to.Cleanup()

	// Between two *os.File, the kernel copies. It shares the blocks until one file is written, if the file system can.
	if _, err := io.Copy(to.File, from); err != nil {
		return err
	}
	if !isRight(to.Name()) {
		return errors.New("the cached file is damaged")
	}
	return to.Replace()
}

// copyIn makes a copy of the file at path an entry, unless it exceeds the limit.
func (c *Cache) copyIn(key Key, path string) error {
	from, err := os.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()

	info, err := from.Stat()
	if err != nil {
		return err
	}
	if info.Size() > c.limit {
		return nil
	}
	if err := diskspace.Check(c.dir, info.Size()); err != nil {
		return err
	}

	to, err := os.CreateTemp(c.dir, partialPrefix)
	if err != nil {
		return err
	}
	defer os.Remove(to.Name())
	defer to.Close()
	diskcache.Hold(to)

	if _, err := io.Copy(to, from); err != nil {
		return err
	}
	if err := durable.Rename(to.Name(), c.path(key)); err != nil {
		return err
	}

	c.trim()
	return nil
}
