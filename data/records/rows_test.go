package records

import (
	"runtime"
	"strings"
	"testing"

	"carillon/internal/hub"
	"carillon/job"
)

func liveBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestATableKeepsOnlyItsText(t *testing.T) {
	text := "text,label\n" + strings.Repeat("the bell rings,yes\n", 50_000)
	d := job.Dataset{Path: file(t, "x.csv", text)}
	size := int64(len(text))

	before := liveBytes()
	for _, err := range Read(t.Context(), hub.Client{}, d) {
		if held := liveBytes() - before; err != nil || held > 2*size {
			t.Errorf("a table of %d bytes holds %d at its first record (error: %v)", size, held, err)
		}
		break
	}
}
