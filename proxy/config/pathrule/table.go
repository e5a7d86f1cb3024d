package pathrule

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
)

// A Table maps patterns to values. The zero value is empty. Lookups may run concurrently, but not with Set.
//
// A lookup allocates nothing, and its cost depends on the path rather than on the number of patterns. For each folder
// the table records the shapes of its patterns. A path has at most one matching pattern of each shape, which is cut out
// of the path and looked up in a map.
type Table[T any] struct {
	values  map[Pattern]T
	shapes  map[string][]shape // by Pattern.folder, from general to specific
	longest int                // the length of the longest key of shapes
}

// A shape is a pattern with only the lengths of its parts.
type shape struct {
	kind          patternKind
	before, after int
}

func (s shape) compare(o shape) int {
	return cmp.Or(cmp.Compare(s.kind, o.kind), cmp.Compare(s.before, o.before), cmp.Compare(s.after, o.after))
}

// cut returns the pattern of this shape that matches path, which must be at or below the pattern's folder.
func (s shape) cut(path string) (Pattern, bool) {
	if len(path) < s.before+s.after {
		return Pattern{}, false
	}
	p := Pattern{s.kind, path[:s.before], path[len(path)-s.after:]}
	_, ok := p.Match(path)
	return p, ok
}

// folder returns the longest path that all matches of p are at or below, without a final slash.
func (p Pattern) folder() string {
	if p.IsWildcard() {
		return p.before[:max(0, strings.LastIndexByte(p.before, '/'))]
	}
	return strings.TrimSuffix(p.before, "/")
}

// ByPrefix returns a table in which each of the values has the Prefix of its path.
func ByPrefix[T any](values []T, pathOf func(T) string) (t Table[T]) {
	for _, v := range values {
		t.Set(Prefix(pathOf(v)), v)
	}
	return t
}

// Set adds a pattern, or replaces its value.
func (t *Table[T]) Set(p Pattern, value T) {
	if t.values == nil {
		t.values, t.shapes = map[Pattern]T{}, map[string][]shape{}
	}
	t.values[p] = value
	folder, s := p.folder(), shape{p.kind, len(p.before), len(p.after)}
	if i, found := slices.BinarySearchFunc(t.shapes[folder], s, shape.compare); !found {
		t.shapes[folder] = slices.Insert(t.shapes[folder], i, s)
	}
	t.longest = max(t.longest, len(folder))
}

// Get returns the value of exactly this pattern.
func (t Table[T]) Get(p Pattern) (value T, ok bool) {
	value, ok = t.values[p]
	return value, ok
}

// Len returns the number of patterns.
func (t Table[T]) Len() int { return len(t.values) }

// All returns the patterns and their values, in no particular order.
func (t Table[T]) All() iter.Seq2[Pattern, T] { return maps.All(t.values) }

// Lookup returns the value of the most specific pattern that matches path, which is the last of Matches.
func (t Table[T]) Lookup(path string) (value T, ok bool) {
	for _, v := range t.Matches(path) {
		value, ok = v, true
	}
	return value, ok
}

// Matches returns the patterns that match path, from general to specific: outer folders come first, and a folder's
// prefix comes before its wildcards. For /vod/a.ts the order is /, /*.ts, /vod, /vod/*, /vod/*.ts, /vod/a*, /vod/a.ts.
func (t Table[T]) Matches(path string) iter.Seq2[Pattern, T] {
	return func(yield func(Pattern, T) bool) { t.walk(path, yield) }
}

func (t Table[T]) walk(path string, yield func(Pattern, T) bool) {
	for end := range min(len(path), t.longest) + 1 {
		if end < len(path) && path[end] != '/' {
			continue
		}
		for _, s := range t.shapes[path[:end]] {
			p, ok := s.cut(path)
			if !ok {
				continue
			}
			if value, ok := t.values[p]; ok && !yield(p, value) {
				return
			}
		}
	}
}
