package store

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"unicode/utf8"
)

// What stands in files is JSON, of which each string is read as Latin-1. What viewers and origins send need not be
// UTF-8, and JSON would change it.

func encode(r Record) ([]byte, error) {
	b, err := toJSON(r)
	if err == nil && len(b) > maxMetaSize {
		err = fmt.Errorf("%d bytes of meta", len(b))
	}
	return b, err
}

// decode reads a record into an empty one, which it returns.
func decode(b []byte, r Record) (Record, error) {
	if err := fromJSON(b, r); err != nil {
		return nil, fmt.Errorf("%w: meta: %w", errCorrupt, err)
	}
	if chunk := r.Stored().Chunk; chunk <= 0 {
		return nil, fmt.Errorf("%w: meta: chunks of %d bytes", errCorrupt, chunk)
	}
	return r, nil
}

// Save writes a value into a file, whole or not at all.
func Save(file string, v any) error {
	b, err := toJSON(v)
	if err != nil {
		return err
	}
	temp := file + tempSuffix
	if err := os.WriteFile(temp, b, 0o600); err != nil {
		os.Remove(temp) //nolint:errcheck // the next one is written over it
		return err
	}
	return os.Rename(temp, file)
}

// Load reads what Save has written into what v points to.
func Load(file string, v any) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return fromJSON(b, v)
}

func toJSON(v any) ([]byte, error) {
	return json.Marshal(mapStrings(reflect.Indirect(reflect.ValueOf(v)), fromLatin1).Interface())
}

func fromJSON(b []byte, v any) error {
	if err := json.Unmarshal(b, v); err != nil {
		return err
	}
	to := reflect.ValueOf(v).Elem()
	to.Set(mapStrings(to, toLatin1))
	return nil
}

// mapStrings returns a copy of v in which every string has gone through f. It can be addressed.
func mapStrings(v reflect.Value, f func(string) string) reflect.Value {
	w := reflect.New(v.Type()).Elem()
	w.Set(v)
	switch v.Kind() {
	case reflect.String:
		w.SetString(f(v.String()))
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				w.Field(i).Set(mapStrings(v.Field(i), f))
			}
		}
	case reflect.Slice:
		if v.IsNil() {
			break
		}
		w.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		for i := range v.Len() {
			w.Index(i).Set(mapStrings(v.Index(i), f))
		}
	case reflect.Map:
		if v.IsNil() {
			break
		}
		w.Set(reflect.MakeMapWithSize(v.Type(), v.Len()))
		for key, value := range v.Seq2() {
			w.SetMapIndex(mapStrings(key, f), mapStrings(value, f))
		}
	}
	return w
}

// fromLatin1 returns in UTF-8 what is in Latin-1: any bytes.
func fromLatin1(s string) string {
	if isASCII(s) {
		return s
	}
	var b strings.Builder
	for i := range len(s) {
		b.WriteRune(rune(s[i]))
	}
	return b.String()
}

// toLatin1 undoes fromLatin1.
func toLatin1(s string) string {
	if isASCII(s) {
		return s
	}
	b := make([]byte, 0, len(s))
	for _, r := range s {
		b = append(b, byte(r))
	}
	return string(b)
}

func isASCII(s string) bool {
	for i := range len(s) {
		if s[i] >= utf8.RuneSelf {
			return false
		}
	}
	return true
}
