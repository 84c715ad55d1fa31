// Package keys keeps a server's API keys in a file. It stores only their hashes. A key has 130 random bits and cannot
// be guessed, so it is hashed with plain SHA-256 instead of a slow, salted password hash. The file is read for each
// request, so a change takes effect immediately.
package keys

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/gofrs/flock"

	"carillon/internal/durable"
	"carillon/job"
)

// Role says what a key may do.
type Role string

// The roles.
const (
	Anyone Role = ""      // marks a route that needs no key
	Look   Role = "look"  // may view runs and jobs, and query models
	Train  Role = "train" // may also upload, read and delete files, and start and end its own jobs
	Admin  Role = "admin" // may also change and delete the jobs of other keys
)

// Allows reports whether r grants the permissions of the role needed. The empty role allows nothing.
func (r Role) Allows(needed Role) bool {
	switch r {
	case Admin:
		return true
	case Train:
		return needed != Admin
	case Look:
		return needed == Look
	default:
		return false
	}
}

// Key is the stored record of an API key.
type Key struct {
	Name    string    `json:"name"`
	Role    Role      `json:"role"`
	SHA256  string    `json:"sha256"`
	Created time.Time `json:"created"`

	// Revoked marks a key that is no longer accepted. The key stays in the file, because a server on localhost
	// requires no authentication if it has no keys. Deleting the last key would open it to every local user.
	Revoked bool `json:"revoked,omitempty"`
}

// File is the key file in a server's directory.
type File struct{ Dir string }

func (f File) path() string { return filepath.Join(f.Dir, "keys.json") }

// List returns all keys, also the revoked ones.
func (f File) List() (all []Key, err error) {
	text, err := os.ReadFile(f.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the keys in %s: %w", f.path(), err)
	}

	if err := json.Unmarshal(text, &all); err != nil {
		return nil, fmt.Errorf("read the keys in %s: %w", f.path(), err)
	}
	return all, nil
}

// Of looks up an API key by its secret. It returns the zero Key if the secret is unknown or revoked.
func Of(all []Key, secret string) Key {
	hash := hashOf(secret)
	if i := slices.IndexFunc(all, func(k Key) bool { return k.SHA256 == hash && !k.Revoked }); i >= 0 {
		return all[i]
	}
	return Key{}
}

type contextKey struct{}

// With returns a context that carries a request's key.
func With(ctx context.Context, k Key) context.Context { return context.WithValue(ctx, contextKey{}, k) }

// In returns a request's key, or the zero Key.
func In(ctx context.Context) Key {
	k, _ := ctx.Value(contextKey{}).(Key)
	return k
}

// Describe formats the name of an API key for a log line: `key "ci"`, or "no key" if the name is empty.
func Describe(name string) string {
	if name == "" {
		return "no key"
	}
	return fmt.Sprintf("key %q", name)
}

func hashOf(secret string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(secret))) }

// Create adds a key, and returns its secret, which cannot be retrieved later.
func (f File) Create(name string, role Role) (secret string, err error) {
	if !role.Allows(Look) {
		return "", job.BadInput(fmt.Errorf("role %q: expected %s, %s or %s", role, Look, Train, Admin))
	}

	secret = "ck-" + rand.Text()
	err = f.change(func(all []Key) ([]Key, error) {
		if find(all, name) >= 0 {
			return nil, job.BadInput(fmt.Errorf("key %q already exists: revoke it, or choose another name", name))
		}
		return append(all, Key{Name: name, Role: role, SHA256: hashOf(secret), Created: time.Now()}), nil
	})
	return secret, err
}

// Revoke revokes a key.
func (f File) Revoke(name string) error {
	return f.change(func(all []Key) ([]Key, error) {
		i := find(all, name)
		if i < 0 {
			return nil, job.BadInput(fmt.Errorf("%s has no valid key %q", f.path(), name))
		}

		all[i].Revoked = true
		return all, nil
	})
}

func find(all []Key, name string) int {
	return slices.IndexFunc(all, func(k Key) bool { return k.Name == name && !k.Revoked })
}

// change applies a function to the stored keys, under a lock that excludes other processes.
func (f File) change(change func([]Key) ([]Key, error)) error {
	if err := durable.MkdirAll(f.Dir, 0o700); err != nil {
		return err
	}

	lock := flock.New(f.path() + ".lock")
	if err := lock.Lock(); err != nil {
		return err
	}
	defer lock.Close()

	all, err := f.List()
	if err != nil {
		return err
	}
	all, err = change(all)
	if err != nil {
		return err
	}
	return durable.WriteJSON(f.path(), all, 0o600)
}
