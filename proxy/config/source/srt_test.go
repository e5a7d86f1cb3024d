package source

import (
	"net/url"
	"strings"
	"testing"
	"time"
)

func parseSRT(raw string) (SRT, error) {
	u, err := url.Parse(raw)
	if err != nil {
		return SRT{}, err
	}
	return ParseSRT(u)
}

func TestParseSRT(t *testing.T) {
	const usual = DefaultSRTLatency
	for raw, want := range map[string]SRT{
		"srt://h:9000/":            {Addr: "h:9000", Latency: usual},
		"srt://h:1?immediate=true": {Addr: "h:1", Latency: usual, IsImmediate: true},
		"srt://:9000":              {Addr: ":9000", Listens: true, Latency: usual},
		"srt://[::]:9000?transtype=live&pkt_size=1316": {Addr: "[::]:9000", Listens: true, Latency: usual},
		"srt://10.0.0.1:1?mode=listener&latency=1s":    {Addr: "10.0.0.1:1", Listens: true, Latency: time.Second},
		"srt://h:1?streamid=%23!::r=a?b=c%26d,m=publish&passphrase=0123+56789=&pbkeylen=32": {
			Addr: "h:1", StreamID: "#!::r=a?b=c&d,m=publish", Passphrase: "0123+56789=", KeySize: 32, Latency: usual,
		},
	} {
		if got, err := parseSRT(raw); err != nil || got != want {
			t.Errorf("%s: got %+v, %v", raw, got, err)
		}
	}
	for raw, want := range map[string]string{
		"srt://h": "HOST:PORT", "srt://h:0": "HOST:PORT", "srt://h:1/s3cret": "streamid=",
		"srt://a:s3cret@h:1":              "streamid=",
		"srt://h:1?streamid=#!::r=s3cret": "%23", "srt://h:1?latency=400000": "unit", "srt://h:1?latency=1ms": "20ms",
		"srt://h:1?passphrase=s3cret": "10 to 80", "srt://h:1?passphrase=0123456789&s3cret": "unknown parameter",
		"srt://h:1?passphrase=%s3cret": "%25", "srt://h:1?pbkeylen=16": "needs a passphrase",
		"srt://h:1?pbkeylen=8":      "24",
		"srt://h:1?mode=rendezvous": "caller or listener", "srt://:1?mode=caller": "needs a host",
		"srt://h:1?mode=listener": "IP address", "srt://:1?streamid=s3cret": "caller",
		"srt://h:1?transtype=file": "live", "srt://h:1?immediate": "true or false",
	} {
		if _, err := parseSRT(raw); err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %q", raw, err, want)
		}
	}
}

func FuzzParseSRT(f *testing.F) {
	f.Add("srt://h:1?streamid=%23!::r=a&passphrase=0123456789&pbkeylen=32&latency=1s&mode=caller")
	f.Fuzz(func(t *testing.T, raw string) {
		if s, err := parseSRT(raw); err == nil && (CheckSRTLatency(s.Latency) != nil || len(s.StreamID) > 512) {
			t.Errorf("%+v", s)
		}
	})
}
