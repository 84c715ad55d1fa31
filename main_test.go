package carillon_test

import (
	"testing"

	"carillon"
)

func TestMain(m *testing.M) {
	carillon.RunChild()
	m.Run()
}
