package splitter

import (
	"cmp"
	"flag"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/protocol"
)

// checkErrorContains checks that the text of err contains all the words.
func checkErrorContains(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Errorf("error %v does not contain %q", err, w)
		}
	}
}

// buildFromFlags parses args and returns the mode that they configure.
func buildFromFlags(t *testing.T, args ...string) (proxy.Mode, error) {
	t.Helper()
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	mode := Flags(fs)
	if err := fs.Parse(args); err != nil {
		t.Fatal(err)
	}
	return mode(proxytest.Env(t))
}

// Validate reports all invalid values at once, each with its flag.
func TestValidate(t *testing.T) {
	aliases := map[string]string{"-splitter.wait": "-splitter.reconnect-timeout",
		"-splitter.lag": "-splitter.write-timeout", "-splitter.past": "-gop-cache"}
	f := func(flag, value string) {
		t.Helper()
		_, err := buildFromFlags(t, "-splitter.udp=", flag, value)
		checkErrorContains(t, err, cmp.Or(aliases[flag], flag)+" "+value)
		if err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("%s %s: %v", flag, value, err)
		}
	}
	f("-splitter.linger", "-1s")
	f("-splitter.wait", "-1ns")
	f("-splitter.lag", "99ms")
	f("-splitter.timeout", "0s")
	f("-splitter.transport", "quic")
	f("-splitter.start", "now")
	f("-splitter.past", "1KiB")
	f("-splitter.past", "16383KiB")
	f("-splitter.hls-part", "99ms")
	f("-splitter.hls-part", "3s")
	f("-splitter.hls-window", "-1s")

	_, err := buildFromFlags(t, "-splitter.linger=-1s", "-splitter.wait=-1s", "-splitter.lag=0",
		"-splitter.timeout=1ms", "-splitter.transport=")
	checkErrorContains(t, err, "-splitter.linger", "-splitter.reconnect-timeout", "-splitter.write-timeout",
		"-splitter.timeout", "-splitter.transport")
	_, err = buildFromFlags(t, "-splitter.udp", "127.0.0.1:20001")
	checkErrorContains(t, err, "-splitter.udp", "even")
}

func TestFlags(t *testing.T) {
	m, err := buildFromFlags(t, "-splitter.udp=", "-splitter.transport=auto", "-splitter.linger=0")
	if err != nil {
		t.Fatal(err)
	}
	want := Options{
		earlyTimeout: time.Minute,
		startTimeout: 10 * time.Second,
		burstTimeout: 15 * time.Second,
		Wait:         30 * time.Second, Failback: 30 * time.Second, Lag: 5 * time.Second,
		Start: "instant", Past: 512 << 20,
		Timeout: 5 * time.Second, Transport: "auto", Index: "on", MulticastTTL: 1,
		Decoder: "ffmpeg", AudioConversions: -1, TimeshiftDisk: 10 << 30}
	if got := m.(*Splitter).opt; got != want {
		t.Errorf("options %+v, want %+v", got, want)
	}
	var f protocol.Flags
	f.Declare(flag.NewFlagSet("", flag.ContinueOnError))
	if f.HLS.Part != 300*time.Millisecond || f.HLS.Window != 14*time.Second || f.SRT.Latency != 120*time.Millisecond {
		t.Errorf("the protocols' defaults are %+v", f)
	}
	for _, past := range []string{"0", "16MiB"} {
		if _, err := buildFromFlags(t, "-splitter.udp=", "-splitter.past", past); err != nil {
			t.Error(err)
		}
	}
	var o Options
	if err := o.Validate(); err == nil {
		t.Error("the zero Options are valid")
	}
}

// The fields of Options for HLS, SRT and WebRTC reach those protocols.
func TestProtocolOptions(t *testing.T) {
	o := Options{
		Part: 1, Window: -1, HLSMemory: 1, SRTLatency: 1, SRTPassphrases: "/=short", ICEServers: "stun",
	}
	checkErrorContains(t, o.Validate(), "-splitter.hls-part", "-splitter.hls-window", "-splitter.hls-memory",
		"-srt.latency", "-srt.passphrase", "-webrtc.ice-server")
	o = Options{Lag: time.Second, Timeout: time.Second, Start: "instant", Transport: "tcp", WebRTCAddress: "0.0.0.0"}
	checkErrorContains(t, o.Validate(), "-webrtc.address")
	o.WebRTCAddress = ""
	for _, o.WebRTC = range []bool{false, true} {
		s, err := New(o, proxytest.Env(t))
		proxytest.Must(t, err)
		if _, isServed := s.Protocols()["webrtc"]; isServed != o.WebRTC {
			t.Errorf("with WebRTC %v, the protocols are %v", o.WebRTC, s.Protocols())
		}
	}
}

func TestExplicitTimeoutAlsoLimitsTheStart(t *testing.T) {
	for arg, want := range map[string]time.Duration{
		"-splitter.linger=5s": 10 * time.Second, "-splitter.timeout=5s": 0,
	} {
		mode, err := buildFromFlags(t, "-splitter.udp=", arg)
		proxytest.Must(t, err)
		if got := mode.(*Splitter).opt.startTimeout; got != want {
			t.Errorf("%s: the start timeout is %v, want %v", arg, got, want)
		}
	}
}

func TestRTPPortsNeedTheRTSPListener(t *testing.T) {
	const anyPort = "127.0.0.1:0"
	f := func(want bool, args ...string) {
		t.Helper()
		fs := flag.NewFlagSet("", flag.ContinueOnError)
		fs.String("rtsp", ":8554", "")
		build := Flags(fs)
		proxytest.Must(t, fs.Lookup("splitter.udp").Value.Set(anyPort)) // as its default
		proxytest.Must(t, fs.Parse(args))
		mode, err := build(proxytest.Env(t))
		proxytest.Must(t, err)
		ports := mode.(*Splitter).env.UDP
		defer ports.Close()
		if got := ports != nil; got != want {
			t.Errorf("%q: RTP ports are bound: %v", args, got)
		}
	}
	f(true)
	f(false, "-rtsp=")
	f(true, "-rtsp=", "-splitter.udp="+anyPort)
}
