package store

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"unicode/utf8"

	"weir/proxy/sys/osfile"
)

// Files hold JSON in which every string is transcoded from Latin-1. URLs and headers need not be valid UTF-8, and
// encoding/json would otherwise alter them.

func encode(r MetadataRecord) ([]byte, error) {
	b, err := toJSON(r)
	if err == nil && len(b) > maxMetaSize {
		err = fmt.Errorf("metadata of %d bytes is too large", len(b))
	}
	return b, err
}

// decode decodes metadata into the empty record r, and returns r.
func decode(b []byte, r MetadataRecord) (MetadataRecord, error) {
	if err := fromJSON(b, r); err != nil {
		return nil, fmt.Errorf("%w: metadata: %w", errCorrupt, err)
	}
	if chunk := r.Stored().Chunk; chunk <= 0 {
		return nil, fmt.Errorf("%w: invalid chunk size %d", errCorrupt, chunk)
	}
	return r, nil
}

// Save atomically and durably writes v to file as JSON.
func Save(file string, v any) error {
	b, err := toJSON(v)
	if err != nil {
		return err
	}
	return osfile.WriteFile(file, file+tempSuffix, b)
}

// Load reads a file written by Save into the value that v points to.
func Load(file string, v any) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return fromJSON(b, v)
}

func toJSON(v any) ([]byte, error) {
	if b, err := json.Marshal(v); err != nil || hasOnlyASCII(b) {
		return b, err
	}
	return json.Marshal(mapStrings(reflect.Indirect(reflect.ValueOf(v)), fromLatin1).Interface())
}

func fromJSON(b []byte, v any) error {
	if err := json.Unmarshal(b, v); err != nil || hasOnlyASCII(b) {
		return err
	}
	to := reflect.ValueOf(v).Elem()
	to.Set(mapStrings(to, toLatin1))
	return nil
}

// hasOnlyASCII reports whether the strings in a JSON text certainly need no transcoding, which costs more than parsing.
func hasOnlyASCII(text []byte) bool {
	s := string(text)
	return isASCII(s) && !strings.Contains(s, `\u`)
}

// mapStrings returns an addressable deep copy of v with f applied to every string.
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

// fromLatin1 converts arbitrary bytes to UTF-8 by reading them as Latin-1.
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

// toLatin1 is the inverse of fromLatin1.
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
	return !strings.ContainsFunc(s, func(r rune) bool { return r >= utf8.RuneSelf })
}
