package agent

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
)

// agentOptions returns the options for a command line.
func agentOptions(t testing.TB, line string) *Options {
	t.Helper()
	fs := flag.NewFlagSet("agent", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	o := Flags(fs)
	if err := fs.Parse(strings.Fields(line)); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return o
}

func TestAgentServices(t *testing.T) {
	f := func(line, want string) {
		t.Helper()
		o := agentOptions(t, line)
		if err := o.Validate(); err != nil {
			t.Errorf("%s: %v", line, err)
		}
		var got []string
		for _, s := range o.Services() {
			got = append(got, fmt.Sprintf("%s %s %s:%d", s.Proto, s.Addr, s.Host, s.Port))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: %q, want %q", line, got, want)
		}
	}
	f("-rtsp 127.0.0.1:554", "rtsp 127.0.0.1:554 :554")
	f("-rtsp localhost:554 -http [::1]:80", "rtsp localhost:554 :554, http [::1]:80 :80")
	f("-http 0.0.0.0:80", "http 0.0.0.0:80 :80")
	f("-https origin.example:8443 -rtsps 10.0.0.7:322",
		"rtsps 10.0.0.7:322 10.0.0.7:322, https origin.example:8443 origin.example:8443")
	f("-rtsp 127.0.0.1:554 -http 10.0.0.7:80 -advertise o1.example",
		"rtsp 127.0.0.1:554 o1.example:554, http 10.0.0.7:80 o1.example:80")
	f("-rtsp 127.0.0.1:554 -http 127.0.0.1:80 -advertise http=10.0.0.9:8080",
		"rtsp 127.0.0.1:554 :554, http 127.0.0.1:80 10.0.0.9:8080")
	f("-rtsp 127.0.0.1:554 -http 127.0.0.1:80 -advertise [fd00::1] -advertise rtsp=o2:1554",
		"rtsp 127.0.0.1:554 o2:1554, http 127.0.0.1:80 fd00::1:80")
}

func TestAgentProbes(t *testing.T) {
	f := func(line, proto, kind, path string) {
		t.Helper()
		all, err := agentOptions(t, line).probes()
		if p := all[proto]; err != nil || p.Kind != kind || p.Path != path {
			t.Errorf("%s: %s is %+v, %v", line, proto, p, err)
		}
	}
	f("-rtsp a:1", "rtsp", "rtsp", "")
	f("-rtsps a:1", "rtsps", "rtsp", "")
	f("-https a:1", "https", "tcp", "")
	f("-rtsp a:1 -http b:2 -probe rtsp=describe:/live/clock", "rtsp", "describe", "/live/clock")
	f("-rtsp a:1 -http b:2 -probe rtsp=tcp -probe http=hls:/live/a=b.m3u8", "http", "hls", "/live/a=b.m3u8")
	f("-http b:2 -probe http=http:/health=200-299", "http", "http", "/health")
}

// Each invalid option is reported with its flag name.
func TestInvalidOptions(t *testing.T) {
	f := func(line string, want ...string) {
		t.Helper()
		err := agentOptions(t, line).Validate()
		for _, w := range want {
			if err == nil || !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %v, want %q in it", line, err, w)
			}
		}
	}
	f("", "-rtsp, -rtsps, -rtmp, -rtmps, -http and -https: at least one is needed")
	f("-rtsp 554", "-rtsp 554: must be host:port of the origin")
	f("-rtsp :554 -http h:0", "-rtsp :554: must be host:port", "-http h:0: must be")
	f("-rtsp h:554 -check 0s -rise 0 -fall 0 -timeout 0s", "-check 0s", "-rise 0", "-fall 0", "-timeout 0s")
	f("-rtsp h:554 -weight 0 -capacity -1", "-weight 0", "-capacity -1")
	f("-rtsp h:554 -path vod", "-path vod: must be a path prefix")
	f("-rtsp h:554 -interface nosuch0", "-interface nosuch0: must be one of this machine's interfaces")
	f("-rtsp h:554 -agent-check 8700", "-agent-check 8700: must be host:port")
	f("-rtsp h:554 -probe http=tcp", "-probe http=tcp: -http is not set")
	f("-rtsp h:554 -probe ftp=tcp", "-probe ftp=tcp: must begin with rtsp=")
	f("-rtsp h:554 -probe describe:/x", "-probe describe:/x: must begin with rtsp=")
	f("-rtsp h:554 -probe rtsp=hls:/x", "-probe rtsp=hls:/x: the hls probe does not apply to rtsp")
	f("-rtsp h:554 -probe rtsp=tcp -probe rtsp=rtsp", "-probe rtsp=rtsp: rtsp already has a probe")
	f("-rtsp h:554 -probe rtsp=ping", "-probe rtsp=ping: must be one of tcp")
	f("-rtsp h:554 -advertise http=h:1", "-advertise http=h:1: must be")
	f("-rtsp h:554 -advertise h:1", "-advertise h:1: must be")
	f("-rtsp h:554 -advertise rtsp=h", "-advertise rtsp=h: must be")
	f("-rtsp h:554 -advertise rtsp://h", "-advertise rtsp://h: must be")
}

// One flag value may hold several items separated by spaces or commas. Commas within an item are preserved.
func TestListFlag(t *testing.T) {
	f := func(value string, want ...string) {
		t.Helper()
		var w listFlag
		if err := w.Set(value); err != nil || !slices.Equal(w, want) {
			t.Errorf("Set(%q) gives %q, %v, want %q", value, w, err, want)
		}
	}
	f("/vod/,/live/ /x", "/vod/", "/live/", "/x")
	f("rtsp=describe:/a,b, http=hls:/c", "rtsp=describe:/a,b", "http=hls:/c")
	f("http=http:/health?a=1,b=2", "http=http:/health?a=1,b=2")
	f("http=http:/health?a=1,b=2=200-299,rtsp=tcp", "http=http:/health?a=1,b=2=200-299", "rtsp=tcp")
	f("rtsp=tcp,http=tcp", "rtsp=tcp", "http=tcp")
	f("/vod/a=1,b=2/", "/vod/a=1,b=2/")
	f("10.0.0.1", "10.0.0.1")
	f("http=o2:80, 10.0.0.1,rtsp=o3:554", "http=o2:80", "10.0.0.1", "rtsp=o3:554")
}
