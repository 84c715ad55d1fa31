package diskcache

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"carillon/internal/diskspace"
)

const mb = 1 << 20

// filled returns a cache with the entries a to d of one megabyte each. a was used an hour ago, b two
// hours ago, and so on. b is a directory.
func filled(t *testing.T) (c Cache, paths map[string]string) {
	t.Helper()
	root := t.TempDir()
	c = Cache{
		Dir:  filepath.Join(root, "cache"),
		More: []string{filepath.Join(root, "cache", "models"), filepath.Join(root, "weights"), filepath.Join(root, "none")},
	}
	paths = map[string]string{
		"a": filepath.Join(c.Dir, "a"),
		"b": filepath.Join(c.More[0], "b"),
		"c": filepath.Join(c.More[1], "c"),
		"d": filepath.Join(c.Dir, "d"),
	}

	for i, name := range []string{"a", "b", "c", "d"} {
		file := paths[name]
		if name == "b" {
			file = filepath.Join(file, "weights")
		}
		must(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must(t, os.WriteFile(file, make([]byte, mb), 0o644))

		used := time.Now().Add(-time.Duration(i+1) * time.Hour)
		must(t, os.Chtimes(paths[name], used, used))
	}
	return c, paths
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// left returns the names of the entries that exist.
func left(paths map[string]string) (names string) {
	for name := range strings.SplitSeq("abcd", "") {
		if _, err := os.Stat(paths[name]); err == nil {
			names += name
		}
	}
	return names
}

func TestTheLeastRecentlyUsedEntriesGo(t *testing.T) {
	for name, tt := range map[string]struct {
		limit             Limit
		touch, keep, grow string
		want              string
	}{
		"all fit":             {limit: Limit{Size: 5 * mb}, want: "abcd"},
		"two fit":             {limit: Limit{Size: 2.5 * mb}, want: "ab"},
		"nothing is kept":     {want: ""},
		"an old one is used":  {limit: Limit{Size: 2.5 * mb}, touch: "d", want: "ad"},
		"an old one is kept":  {limit: Limit{Size: 2.5 * mb}, keep: "c", want: "ac"},
		"only that is kept":   {keep: "b", want: "b"},
		"one is far too long": {limit: Limit{Size: 2.5 * mb}, grow: "a", want: "bc"},
		"two are too old":     {limit: Limit{Size: 5 * mb, Age: 150 * time.Minute}, want: "ab"},
	} {
		c, paths := filled(t)
		Touch(paths[tt.touch])
		if tt.grow != "" {
			must(t, os.Truncate(paths[tt.grow], 3*mb))
		}

		must(t, c.Trim(tt.limit, paths[tt.keep]))
		if got := left(paths); got != tt.want {
			t.Errorf("%s: %q are left; want %q", name, got, tt.want)
		}
	}
}

func TestNothingGoesWhileTheCacheIsUsed(t *testing.T) {
	c, paths := filled(t)
	first, err := c.Use(t.Context())
	must(t, err)
	second, err := c.Use(t.Context())
	must(t, err)

	for _, release := range []func(){first, second} {
		must(t, c.Trim(Limit{}))
		if left(paths) != "abcd" {
			t.Errorf("only %q are left", left(paths))
		}
		release()
	}

	must(t, c.Trim(Limit{}))
	if left(paths) != "" {
		t.Errorf("%q are left after the last use", left(paths))
	}
}

func TestAMissingCacheIsEmpty(t *testing.T) {
	must(t, Cache{Dir: filepath.Join(t.TempDir(), "none")}.Trim(Limit{}))
}

func TestParseSize(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "not yet")
	for text, want := range map[string]int64{"0": 0, "50GB": 50e9, "1 GiB": 1 << 30, "50%": diskspace.Total(os.TempDir()) / 2} {
		if got, err := ParseSize(text, dir); err != nil || got != want {
			t.Errorf("%s: %d, %v; want %d", text, got, err, want)
		}
	}

	for _, text := range []string{"", "-1", "much", "101%", "NaN%", "10EB"} {
		if got, err := ParseSize(text, dir); err == nil {
			t.Errorf("%q is %d bytes", text, got)
		}
	}
}
