package nn

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Limits of the sizes in a config.json. An untrusted one could otherwise demand a graph that fills the
// memory. The largest models that we know have 126 layers.
const (
	MaxSize   = 1 << 24
	MaxLayers = 1024
)

// ConfigCheck collects what is wrong with a config.json.
type ConfigCheck struct{ wrong []string }

// Refuse adds an error if wrong is true.
func (c *ConfigCheck) Refuse(wrong bool, format string, args ...any) {
	if wrong {
		c.wrong = append(c.wrong, fmt.Sprintf(format, args...))
	}
}

// Size refuses a size outside [minSize, maxSize].
func (c *ConfigCheck) Size(key string, value, minSize, maxSize int) {
	c.Refuse(value < minSize || value > maxSize, "%s is %d; it must be between %d and %d", key, value, minSize, maxSize)
}

// Multiple refuses a size that is not a multiple of another one.
func (c *ConfigCheck) Multiple(key string, value int, of string, n int) {
	c.Refuse(n > 0 && value%n != 0, "%s %d is not a multiple of %s %d", key, value, of, n)
}

// Epsilon refuses the epsilon of a norm outside of (0, 1).
func (c *ConfigCheck) Epsilon(key string, value float64) {
	c.Refuse(!(value > 0 && value < 1), "%s is %v; it must lie between 0 and 1", key, value)
}

// Activation refuses an unknown activation function.
func (c *ConfigCheck) Activation(key, name string) {
	c.Refuse(activations[name] == nil, "%s: activation %q is unknown; expected one of %q", key, name, slices.Sorted(maps.Keys(activations)))
}

// Err returns an error that names all that was refused, or nil.
func (c *ConfigCheck) Err() error {
	if len(c.wrong) == 0 {
		return nil
	}
	return errors.New(strings.Join(c.wrong, "; "))
}
