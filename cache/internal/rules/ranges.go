package rules

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"weir/proxy/protocol/forward"
)

// maxRanges is the most ranges that a request may have. Players request one, and PDF readers a few. Many ranges are a
// known denial-of-service attack (CVE-2011-3192).
const maxRanges = 16

// A ByteRange is the half-open range of bytes [From, To) of an object.
type ByteRange struct{ From, To int64 }

// A RangeSpec is one range of a Range header (RFC 9110 §14.1.1), with To exclusive. If From is -1, it selects the last
// To bytes. If To is -1, it extends to the end.
type RangeSpec struct{ From, To int64 }

// ParseRange parses a Range header. ok is false if the header should be ignored (RFC 9110 §14.2), because it is
// malformed, is not in bytes or has more than 16 ranges. Numbers saturate at math.MaxInt64.
func ParseRange(header string) (specs []RangeSpec, ok bool) {
	unit, set, found := strings.Cut(header, "=")
	if !found || !strings.EqualFold(strings.Trim(unit, " \t"), "bytes") {
		return nil, false
	}
	for member := range strings.SplitSeq(set, ",") {
		member = strings.Trim(member, " \t")
		if member == "" { // lists may have empty members (RFC 9110 §5.6.1.2)
			continue
		}
		spec, ok := parseRangeSpec(member)
		if !ok || len(specs) == maxRanges {
			return nil, false
		}
		specs = append(specs, spec)
	}
	return specs, len(specs) > 0
}

func parseRangeSpec(s string) (spec RangeSpec, ok bool) {
	first, last, found := strings.Cut(s, "-")
	if !found || first == "" && last == "" {
		return spec, false
	}
	spec = RangeSpec{-1, -1}
	if first != "" {
		if spec.From, ok = parseDigits(first); !ok {
			return spec, false
		}
	}
	if last == "" {
		return spec, true
	}
	if spec.To, ok = parseDigits(last); !ok || first == "" {
		return spec, ok
	}
	if spec.To < spec.From {
		return spec, false
	}
	if spec.To < math.MaxInt64 {
		spec.To++
	}
	return spec, true
}

// IsSimpleRangeWithin reports whether a Range header has a single range that lies within an object of the given size.
// It checks this common case without allocating.
func IsSimpleRangeWithin(header string, size int64) bool {
	set, bytes := strings.CutPrefix(header, "bytes=")
	spec, ok := parseRangeSpec(set)
	return bytes && ok && spec.From >= 0 && spec.From < size && spec.To <= size
}

// parseDigits parses a non-empty string of decimal digits, saturating at math.MaxInt64.
func parseDigits(s string) (n int64, ok bool) {
	if s == "" || strings.Trim(s, "0123456789") != "" {
		return 0, false
	}
	n, _ = strconv.ParseInt(s, 10, 64) // only overflow remains, where it saturates
	return n, true
}

// Resolve returns the satisfiable ranges for an object of a known size, in request order. None means 416, unless whole
// is true: the response should then be a 200 with the whole object. That is the case for overlapping ranges, and for a
// suffix range of an empty object, which Content-Range cannot express.
func Resolve(specs []RangeSpec, size int64) (spans []ByteRange, whole bool) {
	if size == 0 && slices.ContainsFunc(specs, func(r RangeSpec) bool { return r.From < 0 && r.To > 0 }) {
		return nil, true
	}
	for _, spec := range specs {
		if s := spec.resolve(size); s.From < s.To {
			spans = append(spans, s)
		}
	}
	if hasOverlap(spans) {
		return nil, true
	}
	return spans, false
}

// resolve clips r to an object of the given size. The result is empty if r is unsatisfiable.
func (r RangeSpec) resolve(size int64) ByteRange {
	switch {
	case r.From < 0:
		return ByteRange{size - min(max(r.To, 0), size), size}
	case r.To < 0:
		return ByteRange{min(r.From, size), size}
	}
	return ByteRange{min(r.From, size), min(r.To, size)}
}

// hasOverlap reports whether any two ranges share a byte.
func hasOverlap(spans []ByteRange) bool {
	if len(spans) < 2 {
		return false
	}
	sorted := slices.SortedFunc(slices.Values(spans), func(a, b ByteRange) int { return cmp.Compare(a.From, b.From) })
	for i, s := range sorted[1:] {
		if s.From < sorted[i].To {
			return true
		}
	}
	return false
}

// ParseContentRange parses a Content-Range header such as "bytes 0-99/1000" (RFC 9110 §14.4). size is -1 for "*". The
// "bytes */1000" of a 416 gives an empty range. Unlike in ParseRange, overflow is an error.
func ParseContentRange(header string) (s ByteRange, size int64, ok bool) {
	r, ok := forward.ParseContentRange(strings.Trim(header, " \t"))
	if !ok || r.Size == math.MaxInt64 || r.Last+1 == math.MaxInt64 { // stands for overflow in a RangeSpec
		return ByteRange{}, 0, false
	}
	return ByteRange{r.First, r.Last + 1}, r.Size, true
}

// ContentRange formats a Content-Range header. An empty range and a size of -1 are each written as "*".
func ContentRange(s ByteRange, size int64) string {
	b := append(make([]byte, 0, 64), "bytes "...)
	if s.From < s.To {
		b = strconv.AppendInt(b, s.From, 10)
		b = append(b, '-')
		b = strconv.AppendInt(b, s.To-1, 10)
	} else {
		b = append(b, '*')
	}
	b = append(b, '/')
	if size < 0 {
		return string(append(b, '*'))
	}
	return string(strconv.AppendInt(b, size, 10))
}

// Within clips s to an object of the given size, which is -1 if unknown. A From of -1 selects the last To bytes.
func (s ByteRange) Within(size int64) ByteRange {
	switch {
	case s.From < 0:
		return ByteRange{max(0, size-s.To), size}
	case size >= 0:
		return ByteRange{s.From, min(s.To, size)}
	}
	return s
}
