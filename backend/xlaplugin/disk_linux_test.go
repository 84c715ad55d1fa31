package xlaplugin

import (
	"errors"
	"strings"
	"testing"

	"carillon/internal/diskspace"
	"carillon/objstore/storetest"
)

func TestALibraryThatDoesNotFitIsNotFetched(t *testing.T) {
	r := newRegistry(t)
	r.wheels[0].librarySize = 1 << 60
	if _, err := r.Run(t.Context()); !errors.Is(err, diskspace.ErrNoRoom) {
		t.Errorf("%v; want %v", err, diskspace.ErrNoRoom)
	}
	r.wantRequested(t, "")
}

func TestAWheelThatDoesNotFitIsNotUnpacked(t *testing.T) {
	storetest.OnSmallDisk(t, "4m", func(t *testing.T, dir string) {
		r := newBundleRegistry(t)
		r.dir = dir
		r.add(t, "large.whl", map[string]string{"nvidia/cu13/lib/liblarge.so": strings.Repeat("x", 8<<20)})
		if _, err := r.Run(t.Context()); !errors.Is(err, diskspace.ErrNoRoom) {
			t.Errorf("%v; want %v", err, diskspace.ErrNoRoom)
		}
	})
}
