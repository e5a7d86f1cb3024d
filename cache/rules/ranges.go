package rules

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"weir/proxy/forward"
)

// maxRanges is how many ranges a request may name. Players ask for one, PDF
// readers for a few; more than these are an attack (CVE-2011-3192).
const maxRanges = 16

// A Span is a piece of an object, in bytes: from, up to and not including to.
type ByteRange struct{ From, To int64 }

// A RangeSpec is one range as it was asked for (RFC 9110 §14.1.1). A from of -1
// means the last to bytes; a to of -1 everything behind from; else to is one
// behind the last byte wanted.
type RangeSpec struct{ From, To int64 }

// ParseRange reads a Range field. If it is not ok it is to be ignored (RFC 9110
// §14.2): not in bytes, malformed, or of more ranges than anybody needs. Numbers
// that an int64 cannot hold are as large as it can.
func ParseRange(header string) (specs []RangeSpec, ok bool) {
	unit, set, found := strings.Cut(header, "=")
	if !found || !strings.EqualFold(strings.Trim(unit, " \t"), "bytes") {
		return nil, false
	}
	for member := range strings.SplitSeq(set, ",") {
		member = strings.Trim(member, " \t")
		if member == "" { // a list may have holes (RFC 9110 §5.6.1.2)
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

// PlainlyWithin reports whether a Range field asks for one range that an object of a size
// has. It is what nearly all ask for, and allocates nothing.
func IsSimpleRangeWithin(header string, size int64) bool {
	set, bytes := strings.CutPrefix(header, "bytes=")
	spec, ok := parseRangeSpec(set)
	return bytes && ok && spec.From >= 0 && spec.From < size && spec.To <= size
}

// parseDigits reads 1*DIGIT; what is too large is math.MaxInt64.
func parseDigits(s string) (n int64, ok bool) {
	if s == "" {
		return 0, false
	}
	for _, c := range []byte(s) {
		if c < '0' || c > '9' {
			return 0, false
		}
		digit := int64(c - '0')
		if n > (math.MaxInt64-digit)/10 {
			n = math.MaxInt64 // and stays there
			continue
		}
		n = n*10 + digit
	}
	return n, true
}

// Resolve returns the spans of an object of a known size, in the order asked;
// none if no range is satisfiable (416). whole is for requests that had better
// be answered with all of it: ranges that overlap, or ask for more than there is.
//
// The last bytes of an empty object are all of it, which no Content-Range can say.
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

// in returns the part of an object that a range means; an empty one if there is none.
func (r RangeSpec) resolve(size int64) ByteRange {
	switch {
	case r.From < 0:
		return ByteRange{size - min(max(r.To, 0), size), size}
	case r.To < 0:
		return ByteRange{min(r.From, size), size}
	}
	return ByteRange{min(r.From, size), min(r.To, size)}
}

// overlap reports whether two of the spans share a byte; so they do if together
// they are longer than the object.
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

// ParseContentRange reads "bytes 0-99/1000" (RFC 9110 §14.4). size is -1 for "*";
// "bytes */1000", which a 416 has, is an empty span. Unlike in a request, a number
// that an int64 cannot hold is an error: the origin speaks of what it has.
func ParseContentRange(header string) (s ByteRange, size int64, ok bool) {
	r, ok := forward.ParseContentRange(strings.Trim(header, " \t"))
	if !ok || r.Size == math.MaxInt64 || r.Last+1 == math.MaxInt64 { // stands for overflow in a RangeSpec
		return ByteRange{}, 0, false
	}
	return ByteRange{r.First, r.Last + 1}, r.Size, true
}

// ContentRange renders a Content-Range; a size of -1 is "*", and so is an empty
// span.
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

// Within returns what a span means of an object of a size, -1 for one that is not
// known; a from of -1 is as in a RangeSpec.
func (s ByteRange) Within(size int64) ByteRange {
	switch {
	case s.From < 0:
		return ByteRange{max(0, size-s.To), size}
	case size >= 0:
		return ByteRange{s.From, min(s.To, size)}
	}
	return s
}
