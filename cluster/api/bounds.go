package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"

	"carillon/cluster/ledger"
	"carillon/job"
)

// This file limits the size of every field of a user's request. The coordinators keep these fields in memory and in
// the ledger, and repeat them in replies, so an oversized request from one user could harm the whole cluster.

// bound limits the value of a number, or the length of a string or a list. The zero bound allows only the zero value,
// which keeps users from setting fields that are reserved for the leader.
type bound struct{ min, max int64 }

var (
	name      = bound{max: 200}
	hash      = bound{max: 64}
	count     = bound{max: 1 << 53}
	priority  = bound{min: -1000, max: 1000}
	timeLimit = bound{max: int64(10 * 365 * 24 * time.Hour)}
)

// bounds maps "Type.Field" to the field's bound. Structs and bools need no entry. Any other unlisted field must be zero.
var bounds = map[string]bound{
	"": name, // a request that is only a string

	"JobInfo.ID":       name,
	"JobInfo.Spec":     {max: job.MaxSpecBytes},
	"JobInfo.Params":   {max: 1 << 20},
	"JobInfo.Identity": hash,
	"JobInfo.DataHash": hash,
	"JobInfo.BaseHash": hash,
	"JobInfo.Model":    hash,
	"JobInfo.Steps":    count,
	"JobInfo.Store":    {max: 4096},
	"JobInfo.Drills":   {max: 256},

	"DeviceSettings.GradientCheckpointingFrom": count,

	"Drill.Kind":   name,
	"Drill.Target": name,
	"Drill.During": name,
	"Drill.Step":   count,

	"Scheduling.Priority":                priority,
	"Scheduling.TimeLimit":               timeLimit,
	"NodeMemory.CPU":                     count,
	"NodeMemory.Host":                    count,
	"NodeMemory.CPUWithoutCheckpointing": count,
	"NodeMemory.GPUPool":                 count,
	"NodeMemory.Device":                  count,

	"UpdateRequest.Job": name,
	"Update.Priority":   priority,
	"Update.TimeLimit":  timeLimit,

	"LimitsUpdate.Priority": priority,
	"LimitsUpdate.OpenJobs": {max: ledger.MaxOpenJobs},

	"StopRequest.Job":    name,
	"StopRequest.Reason": {max: 64 << 10}, // Generous, because the leader truncates a long reason.

	"ImportRequest.Token":    {max: 4096},
	"ImportRequest.Endpoint": {max: 4096},
	"WeightFile.Repo":        name,
	"WeightFile.Commit":      hash,
	"WeightFile.Name":        name,
	"WeightFile.Size":        {max: 1 << 40},
	"WeightFile.SHA256":      hash,

	"MetricsRequest.Job":    name,
	"MetricsRequest.After":  count,
	"MachinesRequest.After": name,
}

// Decode returns the request in a payload, which may be empty. It refuses unknown fields, and values beyond their bounds.
func Decode[Request any](payload []byte) (Request, error) {
	var request Request
	if len(payload) == 0 {
		return request, nil
	}

	d := json.NewDecoder(bytes.NewReader(payload))
	d.DisallowUnknownFields()
	if err := d.Decode(&request); err != nil {
		return request, fmt.Errorf("the request is not valid JSON: %.200s", err.Error())
	}
	return request, check(reflect.ValueOf(request), "name", bounds[""])
}

// check returns an error if a value, or any value in it, is beyond its bound.
func check(v reflect.Value, field string, b bound) error {
	switch v.Kind() {
	case reflect.Bool, reflect.Invalid: // Invalid is the value of a nil pointer.
		return nil

	case reflect.Pointer:
		return check(v.Elem(), field, b)

	case reflect.Struct:
		for i := range v.NumField() {
			f := v.Type().Field(i)
			key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if err := check(v.Field(i), cmp.Or(key, f.Name), bounds[v.Type().Name()+"."+f.Name]); err != nil {
				return err
			}
		}
		return nil

	case reflect.String, reflect.Slice:
		if int64(v.Len()) > b.max {
			return fmt.Errorf("%s has the length %d; expected at most %d", field, v.Len(), b.max)
		}
		if v.Kind() == reflect.String || v.Type().Elem().Kind() == reflect.Uint8 {
			return nil
		}

		for i := range v.Len() {
			if err := check(v.Index(i), field, b); err != nil {
				return err
			}
		}
		return nil

	default:
		fitsSigned := v.CanInt() && v.Int() >= b.min && v.Int() <= b.max
		fitsUnsigned := v.CanUint() && v.Uint() <= uint64(b.max)
		if fitsSigned || fitsUnsigned {
			return nil
		}

		if v.Type() == reflect.TypeFor[time.Duration]() {
			return fmt.Errorf("%s is %v; expected 0 to %v", field, v, time.Duration(b.max))
		}
		return fmt.Errorf("%s is %v; expected %d to %d", field, v, b.min, b.max)
	}
}
