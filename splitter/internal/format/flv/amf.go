package flv

import (
	"encoding/binary"
	"math"

	"github.com/bluenviron/gortmplib/pkg/amf0"
)

const (
	// MaxAMF is the size of the largest command or metadata that is decoded, in bytes.
	MaxAMF = 64 << 10
	// maxAMFDepth is how deeply objects and arrays may be nested.
	maxAMFDepth = 16
)

// The type markers of AMF0 (AMF 0 specification §2.1).
const (
	amfNumber      = 0
	amfBoolean     = 1
	amfString      = 2
	amfObject      = 3
	amfNull        = 5
	amfUndefined   = 6
	amfReference   = 7
	amfECMAArray   = 8
	amfObjectEnd   = 9
	amfStrictArray = 10
	amfDate        = 11
	amfLongString  = 12
)

// DecodeAMF returns the AMF0 values in b, up to the first that is damaged, nested too deeply or of an unknown type. It
// keeps what it has read of that one. ECMA arrays become objects, and dates and references nil. It returns nothing if b
// is longer than MaxAMF.
//
// gortmplib's decoder has no limit on depth, and fails at a date or a long string.
func DecodeAMF(b []byte) (values amf0.Data) {
	for r := (&reader{data: b}); len(r.data) > 0 && len(b) <= MaxAMF; {
		values = append(values, readAMF(r, maxAMFDepth))
	}
	return values
}

func readAMF(r *reader, depth int) any {
	switch marker := r.uint(1); {
	case r.isShort:
	case marker == amfNumber:
		if b := r.bytes(8); b != nil {
			return math.Float64frombits(binary.BigEndian.Uint64(b))
		}
	case marker == amfBoolean:
		return r.uint(1) != 0
	case marker == amfString:
		return string(r.bytes(r.uint(2)))
	case marker == amfLongString:
		return string(r.bytes(r.uint(4)))
	case marker == amfNull, marker == amfUndefined:
	case marker == amfReference:
		r.bytes(2)
	case marker == amfDate:
		r.bytes(10)
	case marker == amfECMAArray && depth > 0:
		r.bytes(4) // the count is often wrong
		return readAMFObject(r, depth-1)
	case marker == amfObject && depth > 0:
		return readAMFObject(r, depth-1)
	case marker == amfStrictArray && depth > 0:
		var all amf0.StrictArray
		for n := r.uint(4); n > 0 && !r.isShort; n-- {
			all = append(all, readAMF(r, depth-1))
		}
		return all
	default:
		r.bytes(-1)
	}
	return nil
}

func readAMFObject(r *reader, depth int) (o amf0.Object) {
	for {
		key := string(r.bytes(r.uint(2)))
		if len(r.data) == 0 || key == "" && r.data[0] == amfObjectEnd {
			r.bytes(1)
			return o
		}
		o = append(o, amf0.ObjectEntry{Key: key, Value: readAMF(r, depth)})
	}
}

// EncodeAMF encodes values of the types that [amf0.Data] lists. Strings must be shorter than 64 KiB.
func EncodeAMF(values ...any) []byte {
	b, err := amf0.Data(values).Marshal()
	if err != nil {
		panic(err) // a value of another type is a bug
	}
	return b
}
