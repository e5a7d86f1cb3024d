package wire

import (
	"slices"
	"testing"
)

func TestParseRTPInfo(t *testing.T) {
	f := func(value string, want ...RTPInfo) {
		t.Helper()
		if got := ParseRTPInfo(value); !slices.Equal(got, want) {
			t.Errorf("ParseRTPInfo(%q) = %+v, want %+v", value, got, want)
		}
	}
	f("seq=1")
	f("url=a,b;c;seq=1;rtptime=2, URL=\"d\"", RTPInfo{"a,b;c", 1, 2, true, true}, RTPInfo{URL: "d"})
	f(`url=a;seq="1";x=y;rtptime=z`, RTPInfo{URL: "a", Seq: 1, HasSeq: true})
}

func TestSplitRange(t *testing.T) {
	unit, start, end, ok := SplitRange(" npt = 2.5 - 7 ;time=19970123T153600Z")
	if unit != "npt" || start != "2.5" || end != "7" || !ok {
		t.Errorf("got %q, %q, %q, %v", unit, start, end, ok)
	}
}
