package diskcache

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"carillon/internal/diskspace"
)

// Limit says how much a cache keeps.
type Limit struct {
	Size int64         // maximum total size in bytes; 0 keeps nothing
	Age  time.Duration // maximum time since an entry's last use; 0 means no limit
}

// excess returns the entries to evict. The paths in keep are never evicted, but count towards the size. An entry that
// is larger than the whole limit is always evicted. Its size is left out of the total, because it would otherwise
// push all older entries out too.
func (l Limit) excess(all []entry, keep []string, now time.Time) (remove []entry) {
	room := l.Size
	var others []entry
	for _, e := range all {
		if slices.Contains(keep, e.path) {
			room -= e.size
		} else {
			others = append(others, e)
		}
	}

	// Fill the remaining room, starting with the most recently used entry.
	slices.SortFunc(others, func(a, b entry) int { return b.used.Compare(a.used) })
	for _, e := range others {
		tooLarge := e.size > l.Size
		if !tooLarge {
			room -= e.size
		}

		expired := l.Age > 0 && now.Sub(e.used) > l.Age
		if tooLarge || room < 0 || expired {
			remove = append(remove, e)
		}
	}

	return remove
}

// ParseSize converts a size to bytes. The size is either absolute, such as 50GB, or a percentage of the disk that
// holds dir, such as 20%.
func ParseSize(text, dir string) (int64, error) {
	invalid := fmt.Errorf("%q is not a size; expected a size such as 50GB, a percentage of the disk such as 20%%, or 0", text)

	if number, isPercent := strings.CutSuffix(text, "%"); isPercent {
		percent, err := strconv.ParseFloat(number, 64)
		isInRange := percent >= 0 && percent <= 100
		if err != nil || !isInRange {
			return 0, invalid
		}
		return int64(percent / 100 * float64(diskspace.Total(dir))), nil
	}

	n, err := humanize.ParseBytes(text)
	if err != nil || n > math.MaxInt64 {
		return 0, invalid
	}
	return int64(n), nil
}
