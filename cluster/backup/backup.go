// Package backup keeps a copy of a permanent cluster's ledger in the object store.
//
// The leader writes a backup after each request of a user, and removes the older backups. It signs each one with
// the key of its certificate. checkpoint/FORMAT.md#backups-of-the-ledger specifies the object.
//
// Users can write to the store. They cannot forge a backup, but they can delete one, or put an older one back.
// A recovery (see package coordinator) therefore shows the backup's age to the administrator.
package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/pki"
	"carillon/objstore"
)

// prefix begins the object keys of all backups. It cannot collide with a job's ID, which never begins with an underscore.
const prefix = "_ledger/"

// Backup is a ledger's state at some time.
type Backup struct {
	State  ledger.State
	Time   time.Time // time of writing, by the writer's wall clock
	Signer pki.Name  // zero in a cluster without certificates
}

// envelope is the stored form of a Backup.
type envelope struct {
	Document  json.RawMessage `json:"document"`
	Signature pki.Signature   `json:"signature,omitzero"`
}

// document is the signed part of a backup: the ledger's state and a timestamp.
type document struct {
	Time  time.Time       `json:"time"`
	State json.RawMessage `json:"state"`
}

// List returns the keys of a store's backups, whether they are authentic or not.
func List(ctx context.Context, store objstore.Store) (keys []string, err error) {
	err = store.List(ctx, prefix, func(key string) error {
		keys = append(keys, key)
		return nil
	})
	return keys, err
}

// Replaces reports whether a new backup of state supersedes the backup with the given key.
func Replaces(state ledger.State, key string) bool {
	return strings.HasPrefix(key, prefix+state.ID+"-") || slices.Contains(state.Superseded, key)
}

// Write stores a new backup. id is nil in a cluster without certificates.
func Write(ctx context.Context, store objstore.Store, id *pki.Identity, state ledger.State) error {
	data, err := encode(id, state)
	if err != nil {
		return err
	}
	if len(data) > objstore.MaxReadAll {
		return fmt.Errorf("it has %d bytes, and a recovery reads at most %d; remove jobs that have ended", len(data), objstore.MaxReadAll)
	}
	return objstore.PutOnce(ctx, store, prefix+state.ID+"-"+rand.Text()+".json", data)
}

func encode(id *pki.Identity, state ledger.State) ([]byte, error) {
	text, err := state.Encode()
	if err != nil {
		return nil, err
	}

	var e envelope
	e.Document, err = json.Marshal(document{Time: time.Now().UTC(), State: text})
	if err != nil {
		return nil, err
	}
	if id != nil {
		e.Signature, err = id.Sign(e.Document)
		if err != nil {
			return nil, err
		}
	}
	return json.Marshal(e)
}

// Read reads a backup, and verifies that a coordinator of id's cluster has signed it. If id is nil, the backup
// must be unsigned.
func Read(ctx context.Context, store objstore.Store, id *pki.Identity, key string) (Backup, error) {
	data, _, err := objstore.ReadAll(ctx, store, key)
	if err != nil {
		return Backup{}, err
	}

	b, err := decode(id, data)
	if err != nil {
		return Backup{}, fmt.Errorf("%s: %w", key, err)
	}
	return b, nil
}

func decode(id *pki.Identity, data []byte) (b Backup, err error) {
	var e envelope
	if err := json.Unmarshal(data, &e); err != nil {
		return Backup{}, err
	}

	switch isSigned := len(e.Signature.Chain) > 0; {
	case id == nil && isSigned:
		return Backup{}, errors.New("it is signed, and there is no certificate to verify it with")
	case id != nil:
		b.Signer, err = id.Verify(e.Document, e.Signature)
		if err != nil {
			return Backup{}, fmt.Errorf("no coordinator of this cluster has signed it: %w", err)
		}
	}

	var d document
	if err := json.Unmarshal(e.Document, &d); err != nil {
		return Backup{}, err
	}
	b.Time = d.Time
	b.State, err = ledger.DecodeState(d.State)
	return b, err
}
