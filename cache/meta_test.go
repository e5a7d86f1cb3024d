package cache

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
)

// fillValue sets every field of v to a nonzero value.
func fillValue(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Unix(1_700_000_000, 123_456_789).UTC()))
			return
		}
		for i := range v.NumField() {
			fillValue(v.Field(i))
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fillValue(v.Index(0))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillValue(key)
		fillValue(value)
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString("caf\xe9\x00<&>\u2028") // invalid UTF-8, and characters that JSON escapes
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8, reflect.Uint64:
		v.SetUint(200)
	case reflect.Int, reflect.Int64:
		v.SetInt(-1)
	default:
		panic(fmt.Sprintf("BUG: unsupported field type %v in meta", v.Type()))
	}
}

// Every field of meta survives a round trip through a file, including fields added later.
func TestMetaRoundTrip(t *testing.T) {
	file := filepath.Join(t.TempDir(), "meta")
	f := func(m objectMetadata) {
		t.Helper()
		var got objectMetadata
		err := store.Save(file, m)
		if err == nil {
			err = store.Load(file, &got)
		}
		if err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("of %+v the file has %+v, %v", m, got, err)
		}
	}
	f(objectMetadata{Requester: sharing.ByEdge})
	var full objectMetadata
	fillValue(reflect.ValueOf(&full).Elem())
	full.Key += "?" + full.Query // only the part of the query that is in the key is stored
	full.Owner = 0               // nor is the viewer
	f(full)
	full.Status = http.StatusOK // it is marked as a viewer's copy
	f(full)
}

// The JSON names in files do not follow renamed Go fields.
func TestMetaNames(t *testing.T) {
	file := filepath.Join(t.TempDir(), "meta")
	if err := os.WriteFile(file, []byte(`{"ID":1,"Slice":7,"Verdict":{"Why":"no lifetime"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	var m objectMetadata
	if err := store.Load(file, &m); err != nil || m.ID != 1 || m.Chunk != 7 || m.Verdict.Why != rules.LacksLifetime {
		t.Errorf("%+v, %v", m, err)
	}
}
