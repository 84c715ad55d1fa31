// Package torchfile converts a state dict from torch.save, such as pytorch_model.bin, to safetensors.
//
// Such a file holds a pickle, with which Python could call any function. This package reads it as data, and refuses all names but the
// few that describe dense tensors. It checks every size against the file. torch/serialization.py defines the format.
package torchfile

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/edsrzf/mmap-go"

	"carillon/internal/safetensors"
)

// maxGrowth limits the size of the tensors relative to their file. Tied tensors share a storage there, but each is written.
const maxGrowth = 8

// Convert writes the tensors of one or more files to w, with their names, types and bits. It checks all files before it writes.
func Convert(ctx context.Context, w io.Writer, paths ...string) error {
	all := stateDict{}
	for _, path := range paths {
		file, err := mapFile(path)
		if err != nil {
			return err
		}
		defer func() { _ = file.Unmap() }()

		if err := all.addFile(file); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return all.write(ctx, w)
}

func mapFile(path string) (mmap.MMap, error) {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() == 0) {
		return nil, fmt.Errorf("%s is empty, or not a regular file", path)
	}

	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	return mmap.Map(f, mmap.RDONLY, 0)
}

func (s stateDict) addFile(file []byte) error {
	tensors, err := parse(file)
	if err != nil {
		return err
	}

	room := maxGrowth * int64(len(file))
	for _, t := range tensors.infos() {
		if s[t.Name] != nil {
			return fmt.Errorf("tensor %q is in two files", t.Name)
		}
		s[t.Name] = tensors[t.Name]

		if room -= t.Bytes(); room < 0 {
			return fmt.Errorf("the tensors repeat their storages, and would take over %d times the file's size", maxGrowth)
		}
	}
	return nil
}

func (s stateDict) infos() (all []safetensors.Info) {
	for name, t := range s {
		all = append(all, safetensors.Info{Name: name, DType: t.dtype, Shape: t.shape})
	}
	return all
}

func (s stateDict) write(ctx context.Context, w io.Writer) error {
	buffered := bufio.NewWriterSize(w, 1<<16)

	err := safetensors.WriteRaw(buffered, s.infos(), func(info safetensors.Info) error {
		t := s[info.Name]
		if ctx.Err() != nil || t.isEmpty() {
			return ctx.Err()
		}
		return t.writeFrom(buffered, t.elementSize(), 0, t.offset)
	})
	if err != nil {
		return err
	}
	return buffered.Flush()
}
