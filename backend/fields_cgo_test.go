//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/gomlx/go-xla/compute/xla"
	"github.com/gomlx/go-xla/pjrt"
)

func TestAFieldIsOnlyReachedWithItsType(t *testing.T) {
	be := &xla.Backend{}
	device := reflect.ValueOf(&pjrt.Device{})

	if field[bool](be, "DotGeneralUseTF32") != &be.DotGeneralUseTF32 {
		t.Error("the pointer leads to another field")
	}
	if handleIn(device, "cDevice", "PJRT_Device") != nil {
		t.Error("a new device has a handle")
	}

	for want, reach := range map[string]func(){
		"numDevices of *xla.Backend has type int; expected int64":    func() { field[int64](be, "numDevices") },
		"has type *pjrt.Client; expected *pjrt.Plugin":               func() { field[*pjrt.Plugin](be, "client") },
		"*xla.Backend has no field devices":                          func() { field[int](be, "devices") },
		"_PJRT_Device; expected *C.PJRT_Client":                      func() { handleIn(device, "cDevice", "PJRT_Client") },
		"of *pjrt.Device has type int; expected *C.PJRT_Device (see": func() { handleIn(device, "localHardwareId", "PJRT_Device") },
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("the panic is %q; want %q", got, want)
				}
			}()
			reach()
		}()
	}
}
