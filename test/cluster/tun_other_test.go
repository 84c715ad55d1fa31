//go:build !linux

package cluster

import (
	"errors"
	"os"
)

func openTUN(string, string) (*os.File, error) {
	return nil, errors.New("simulated machines need Linux")
}
