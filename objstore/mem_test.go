package objstore_test

import (
	"testing"

	"carillon/internal/testing/storetest"
	"carillon/objstore"
)

func TestMem(t *testing.T) {
	storetest.Run(t, func(*testing.T) objstore.Store { return &objstore.Mem{} })
}
