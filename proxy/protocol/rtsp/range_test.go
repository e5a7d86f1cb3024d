package rtsp

import (
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// PlayPosition accepts the Range forms that players send, and rejects invalid ones.
func TestPlayPosition(t *testing.T) {
	f := func(header string, want time.Duration) {
		t.Helper()
		req := &wire.Request{Method: "PLAY"}
		if header != "" {
			req.Header.Add("Range", header)
		}
		if got, err := PlayPosition(req, time.Hour); err != nil || got != want {
			t.Errorf("%s: %v, %v, want %v", header, got, err, want)
		}
	}
	f("", ResumePosition)
	f("npt=now-", ResumePosition)
	f("npt=0.000-", 0)
	f("npt=0-3600", 0)
	f("npt=12.5-20;time=19970123T153600Z", 12500*time.Millisecond)
	f("npt = 00:10:07.5 - ", 607500*time.Millisecond)
	f("npt=-20", time.Hour-20*time.Second)
	f("npt=3600-", time.Hour)
	f("npt=3600.0005-", time.Hour) // the end, as rounded in the SDP
	for _, header := range []string{
		"npt=3601-", "npt=", "npt=-", "npt=x-", "npt=1e99-", "npt=NaN-", "clock=19961108T143720.25Z-",
		"smpte=10:07:33-", "nonsense",
	} {
		req := &wire.Request{Method: "PLAY"}
		req.Header.Add("Range", header)
		if got, err := PlayPosition(req, time.Hour); err == nil || proxy.Refused(err).Reason != proxy.BadRange {
			t.Errorf("%s: %v, %v, want a refusal", header, got, err)
		}
	}
}

// The format is that of RFC 2326 §3.6.
func TestNPTRangeString(t *testing.T) {
	for span, want := range map[NPTRange]string{
		{}: "npt=now-", {0, time.Minute}: "npt=0-60", {1500 * time.Millisecond, time.Hour}: "npt=1.5-3600",
	} {
		if got := span.String(); got != want {
			t.Errorf("%#v reads %s, want %s", span, got, want)
		}
	}
}

func TestParseNPTRange(t *testing.T) {
	f := func(header string, want NPTRange, ok bool) {
		t.Helper()
		if got, err := ParseNPTRange(header); got != want && ok || (err == nil) != ok {
			t.Errorf("%q is %+v (%v), want %+v", header, got, err, want)
		}
	}
	f("npt=0-60.5", NPTRange{0, 60500 * time.Millisecond}, true)
	f("npt= 1:02 - 1:03;time=19970123T143720Z", NPTRange{62 * time.Second, 63 * time.Second}, true)
	f("npt=2.5-", NPTRange{2500 * time.Millisecond, 0}, true)
	f("npt=now-", NPTRange{}, false)
	f("npt=12", NPTRange{}, false)
	f("clock=19961108T142300Z-19961108T143520Z", NPTRange{}, false)
	f("", NPTRange{}, false)
}

func FuzzClockRange(f *testing.F) {
	f.Add("clock=20260131T201500Z-")
	f.Add("clock=20260131T201500.25Z-20260131T211500Z;time=20260131T201500Z")
	f.Add("clock=19000101T000000Z-")
	f.Fuzz(func(t *testing.T, header string) {
		from, _, ok := ParseClockRange(header)
		again, _, _ := ParseClockRange(NPTRange{To: Endless}.format(from))
		if ok && !again.Equal(from.Truncate(time.Millisecond)) {
			t.Errorf("%q starts at %v, and once formatted at %v", header, from, again)
		}
	})
}
