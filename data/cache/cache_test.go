package cache

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func open(t *testing.T, limit int64) *Cache {
	c, err := Open(filepath.Join(t.TempDir(), "cache"), limit)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// listOf returns a list with the given items, and whether it had to be written.
func listOf(t *testing.T, c *Cache, name string, items ...string) (list *List, written bool) {
	t.Helper()

	list, err := c.List(KeyOf(name), func(w *Writer) (err error) {
		written = true
		for _, item := range items {
			err = errors.Join(err, w.Append([]byte(item)))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list, written
}

func TestAListKeepsItsItems(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	items := []string{"first", "", strings.Repeat("larger than a temporary file keeps in memory", MaxInMemory/40), "last"}

	c := open(t, 1<<30)
	for i, c := range []*Cache{nil, c, c} {
		list, written := listOf(t, c, "a", items...)
		if written != (i < 2) || list.Len() != len(items) {
			t.Errorf("call %d: written %v, %d items", i, written, list.Len())
		}

		for k, want := range items {
			if got, err := list.Item(k); err != nil || string(got) != want || list.Size(k) != len(want) {
				t.Errorf("call %d: item %d is %.20q, %v", i, k, got, err)
			}
		}
	}
}

func TestAFailureCachesNothing(t *testing.T) {
	c := open(t, 1<<30)
	failure := errors.New("failure")

	failAfterOne := func(w *Writer) error { return errors.Join(w.Append([]byte("x")), failure) }
	if _, err := c.List(KeyOf("a"), failAfterOne); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}
	if left, _ := os.ReadDir(c.dir); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

// Whichever byte of an entry is wrong or missing, the entry is computed again.
func TestDamageIsNeverReturned(t *testing.T) {
	c := open(t, 1<<30)
	list, _ := listOf(t, c, "a", "one", "two")
	intact, err := os.ReadFile(list.path)
	if err != nil {
		t.Fatal(err)
	}

	for at := range intact {
		flipped := bytes.Clone(intact)
		flipped[at] ^= 1

		for _, content := range [][]byte{flipped, intact[:at]} {
			if err := os.WriteFile(list.path, content, 0o600); err != nil {
				t.Fatal(err)
			}

			list, written := listOf(t, c, "a", "one", "two")
			one, errOne := list.Item(0)
			two, errTwo := list.Item(1)
			list.Close()

			if err := errors.Join(errOne, errTwo); err != nil || !written || string(one)+string(two) != "onetwo" {
				t.Fatalf("byte %d: written %v, %q, %q, %v", at, written, one, two, err)
			}
		}
	}
}

func TestDamageToAnOpenListIsAnError(t *testing.T) {
	list, _ := listOf(t, open(t, 1<<30), "a", "one")
	defer list.Close()

	if err := os.WriteFile(list.path, []byte("two and more"), 0o600); err != nil {
		t.Fatal(err)
	}
	if item, err := list.Item(0); err == nil || !strings.Contains(err.Error(), "run the command again") {
		t.Errorf("got %q, %v", item, err)
	}
}

func TestTheCacheMayBeRemovedAtAnyTime(t *testing.T) {
	c := open(t, 1<<30)

	during, err := c.List(KeyOf("during"), func(w *Writer) error { return errors.Join(w.Append([]byte("x")), os.RemoveAll(c.dir)) })
	if err != nil {
		t.Fatal(err)
	}
	after, _ := listOf(t, c, "after", "x")

	for _, list := range []*List{during, after} {
		if item, err := list.Item(0); err != nil || string(item) != "x" {
			t.Errorf("got %q, %v", item, err)
		}
	}
	fileOf(t, c, "x")
}

func TestTheLimitSparesOpenEntries(t *testing.T) {
	item := strings.Repeat("x", 100_000)
	c := open(t, 250_000)

	if err := os.WriteFile(filepath.Join(c.dir, partialPrefix+"killed"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}

	inUse, _ := listOf(t, c, "in use", item)
	defer inUse.Close()
	if left, _ := os.ReadDir(c.dir); len(left) != 1 {
		t.Errorf("the cache has %v; want only the new entry", left)
	}

	for _, name := range []string{"old", "new"} {
		list, _ := listOf(t, c, name, item)
		list.Close()
	}

	for name, want := range map[string]bool{"in use": true, "old": false, "new": true} {
		if _, err := os.Stat(c.path(KeyOf(name))); (err == nil) != want {
			t.Errorf("%s: %v; want it kept: %v", name, err, want)
		}
	}
}

func TestAnotherProgramHasOtherEntries(t *testing.T) {
	c := open(t, 1<<30)
	listOf(t, c, "a")

	c.program[0]++
	if _, written := listOf(t, c, "a"); !written {
		t.Error("the entry of another program was used")
	}
}

func TestKeysCoverEveryField(t *testing.T) {
	type settings struct {
		hidden  string
		Ignored *int `json:"-"`
		byName  map[string]int
	}

	var keys []Key
	for _, s := range []settings{
		{}, {hidden: "a"}, {Ignored: new(1)}, {Ignored: new(2)}, {byName: map[string]int{"a": 1, "b": 2, "c": 3}},
	} {
		key := KeyOf(s)
		if s.Ignored != nil {
			s.Ignored = new(*s.Ignored)
		}
		if slices.Contains(keys, key) || KeyOf(s) != key {
			t.Errorf("%+v has the key of other settings, or two keys", s)
		}
		keys = append(keys, key)
	}
}

func TestTheUserSetsTheLimit(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())

	t.Setenv(LimitVariable, "0")
	if c, err := OfUser(); c != nil || err != nil {
		t.Errorf("with 0: %v, %v", c, err)
	}

	t.Setenv(LimitVariable, "much")
	if _, err := OfUser(); err == nil || !strings.Contains(err.Error(), LimitVariable+`: "much" is not a size`) {
		t.Errorf("with a word: %v", err)
	}
}
