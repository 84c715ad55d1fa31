package spill

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"carillon/internal/floatbytes"
	"carillon/objstore/storetest"
)

// newFile resets the shared file, so that it is created again under dir, and lowers OnHeap.
func newFile(t *testing.T, dir string) {
	t.Setenv("XDG_CACHE_HOME", dir)
	t.Setenv("HOME", dir)
	OnHeap = 1000
	shared = file{values: map[uint64][]byte{}}
}

func TestValuesBeyondTheLimitAreInTheFileOnce(t *testing.T) {
	newFile(t, t.TempDir())
	var k Keeper
	text := strings.Repeat("odd", 333)
	ids := slices.Repeat([]int32{1, -100}, 50)
	if k.String(text) != text || shared.f != nil || k.Ints(nil) != nil || k.Ints([]int32{}) == nil {
		t.Fatal("a small value has changed, or is in a file")
	}

	gotText := k.String(text)
	gotIDs := k.Ints(ids)
	if gotText != text || !slices.Equal(gotIDs, ids) || !shared.contains(floatbytes.Of(gotIDs)) || k.Err() != nil {
		t.Fatalf("the values differ or are on the heap: %v", k.Err())
	}

	k.String(text)
	k.String(gotText[1:])
	if used := regionSize - len(shared.free); used != 1000+400 {
		t.Errorf("the file has %d bytes, want 1400: each value once", used)
	}
	if left, _ := os.ReadDir(directory()); len(left) > 0 {
		t.Errorf("%v would be left behind", left)
	}

	// The next value finds the region almost full.
	shared.free = shared.free[len(shared.free)-8:]
	if other := text + "other"; k.String(other) != other || len(shared.regions) != 2 || gotText != text {
		t.Errorf("a value of one of %d regions differs", len(shared.regions))
	}
}

func TestReadAll(t *testing.T) {
	newFile(t, t.TempDir())
	for _, n := range []int{0, OnHeap, OnHeap + 1, 100_000} {
		want := bytes.Repeat([]byte("abc"), n)[:n]
		got, free, err := ReadAll(bytes.NewReader(want))
		if err != nil || !bytes.Equal(got, want) || free() != nil {
			t.Errorf("%d bytes: %v", n, err)
		}
	}
}

func TestAFullDiskIsAnError(t *testing.T) {
	storetest.OnSmallDisk(t, "128k", func(t *testing.T, dir string) {
		newFile(t, dir)
		var k Keeper
		text := strings.Repeat("x", 1<<20)
		if k.String(text) != text {
			t.Error("the text is lost")
		}

		_, _, err := ReadAll(strings.NewReader(text))
		for _, err := range []error{k.Err(), err} {
			if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "free space in "+dir) {
				t.Errorf("err = %v; want one that says where the disk is full", err)
			}
		}
	})
}
