package diskspace

import (
	"errors"
	"math"
	"path/filepath"
	"testing"
)

func TestCheck(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "not", "yet")
	for name, tt := range map[string]struct {
		sizes []int64
		want  error
	}{
		"nothing":              {nil, nil},
		"small files":          {[]int64{1, 1000}, nil},
		"an exabyte":           {[]int64{1 << 60}, ErrNoRoom},
		"a sum that overflows": {[]int64{math.MaxInt64, math.MaxInt64, 3}, ErrNoRoom},
		"a negative size":      {[]int64{1 << 60, -1 << 60}, ErrNoRoom},
	} {
		if err := Check(dir, tt.sizes...); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v; want %v", name, err, tt.want)
		}
	}
}
