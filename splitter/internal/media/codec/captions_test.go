package codec

import (
	"testing"

	"weir/proxy/format/rtp"
)

// captionSample returns an MP4 sample with cc_data after the given NAL unit header.
func captionSample(header, triplets string) []byte {
	payload := append([]byte(string(ccDataPrefix)), 0x40|byte(len(triplets)/3), 0xff)
	payload = append(payload, triplets+"\xff"...)
	return AppendNAL(nil, append(append([]byte(header), 4, byte(len(payload))), append(payload, 0x80)...))
}

func TestCaptionScanner(t *testing.T) {
	for name, c := range map[string]struct{ triplets, want string }{
		"padding":            {"\xfc\x80\x80\xfd\x80\x80\xfa\x00\x00\xff\x01\x00", ""},
		"only erasing":       {"\xfc\x94\x2c\xfd\x15\x2c", ""},
		"both fields":        {"\xfc\x94\x20\xfd\x15\x20\xfcHi\xfdHi", "CC1,CC3"},
		"second channels":    {"\xfc\x1c\x20\xfd\x9d\x20\xfcHi\xfdHi", "CC2,CC4"},
		"XDS":                {"\xfd\x15\x2c\xfd\x01\x83\xfdHi\xfd\x8f\x20", ""},
		"text service":       {"\xfc\x94\x2a\xfc\x94\x70\xfcHi", ""},
		"invalid":            {"\xfc\x94\x20\xf8Hi", ""},
		"services":           {"\xff\x04\x22\xfeHi\xfe\xe2\x0a\xfeHi", "SERVICE1,SERVICE10"},
		"rest of a packet":   {"\xfe\x42H\xfei\x00", ""},
		"beyond a packet":    {"\xff\x02\x22\xfeHi\xfe\x42H\xfei\x00", "SERVICE1"},
		"null service block": {"\xff\x02\x22\xfe\x00\x00", ""},
	} {
		for codec, header := range map[rtp.Codec]string{rtp.H264: "\x06", rtp.H265: "\x4e\x01"} {
			var s CaptionScanner
			if s.Scan(codec, captionSample(header, c.triplets)); s.String() != c.want {
				t.Errorf("%s, %v: got %q, want %q", name, codec, &s, c.want)
			}
		}
	}
}

func TestCaptionScannerDoesNotAllocate(t *testing.T) {
	var s CaptionScanner
	sample := captionSample("\x06", "\xfc\x94\x20\xfcHi\xff\x02\x22\xfeHi")
	n := testing.AllocsPerRun(10, func() {
		if s.Scan(rtp.H264, sample); s.String() != "CC1,SERVICE1" {
			t.Error(s.String())
		}
	})
	if n != 0 {
		t.Errorf("%v allocations per frame", n)
	}
}

func FuzzCaptionScanner(f *testing.F) {
	f.Add(captionSample("\x06", "\xfc\x94\x20\xfcHi\xff\x04\x22\xfeHi\xfe\xe2\x0a\xfeHi"))
	f.Fuzz(func(t *testing.T, sample []byte) {
		var s CaptionScanner
		if s.Scan(rtp.H264, sample); s.found.channels&^0b11110 != 0 {
			t.Error(s.String())
		}
	})
}
