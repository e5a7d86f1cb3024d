package codec

import "testing"

func FuzzParseDTS(f *testing.F) {
	for header, want := range map[string]DTSHeader{
		"\x7f\xfe\x80\x01\xfc\x3c\x7d\xb2\x77\x00\x0d\x3b": {Size: 2012, Samples: 512, Rate: 48000},
		"\x64\x58\x20\x25\x00\x03\x60\x08\x60\x00\x00\x00": {Size: 68},
		"\x7f\xfe\x80\x01\xfc":                             {},
	} {
		if got := ParseDTS([]byte(header)); got != want {
			f.Errorf("%x: %+v, want %+v", header, got, want)
		}
		f.Add([]byte(header))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if h := ParseDTS(b); h.Samples > 0 && h.Rate == 0 {
			t.Errorf("%+v", h)
		}
	})
}
