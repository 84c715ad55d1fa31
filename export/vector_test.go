package export

import (
	"os"
	"testing"
)

func TestALargeVectorIsInAFileWithoutAName(t *testing.T) {
	dir := t.TempDir()
	v, err := newVector(1000, 3999, dir)
	if err != nil {
		t.Fatal(err)
	}
	defer v.free()

	v.values[999] = 1
	if entries, _ := os.ReadDir(dir); v.mapped == nil || v.mapped[3999] != 0x3f || len(entries) > 0 {
		t.Errorf("the vector is mapped: %v; the directory has %v", v.mapped != nil, entries)
	}
}
