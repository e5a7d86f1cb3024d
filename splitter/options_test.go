package splitter

import (
	"cmp"
	"flag"
	"strings"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/uplink"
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

func testEnv(t *testing.T) builtin.Env {
	return builtin.Env{Env: proxytest.Env(t), Origins: proxy.NoOrigins{}, Uplink: uplink.New()}
}

// buildFromFlags parses args and returns the mode that they configure.
func buildFromFlags(t *testing.T, args ...string) (proxy.Mode, error) {
	t.Helper()
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	fs.String("webrtc", "", "") // a flag of the front
	mode := Flags(fs)
	if err := fs.Parse(args); err != nil {
		t.Fatal(err)
	}
	return mode(testEnv(t), nil)
}

// Validate reports all invalid values at once, each with its flag.
func TestValidate(t *testing.T) {
	aliases := map[string]string{"-splitter.reconnect-timeout": "-splitter.reconnect-timeout",
		"-splitter.write-timeout": "-splitter.write-timeout", "-gop-cache": "-gop-cache"}
	f := func(flag, value string) {
		t.Helper()
		_, err := buildFromFlags(t, "-splitter.udp=", flag, value)
		checkErrorContains(t, err, cmp.Or(aliases[flag], flag)+" "+value)
		if err != nil && strings.Contains(err.Error(), "\n") {
			t.Errorf("%s %s: %v", flag, value, err)
		}
	}
	f("-splitter.linger", "-1s")
	f("-splitter.reconnect-timeout", "-1ns")
	f("-splitter.write-timeout", "99ms")
	f("-splitter.timeout", "0s")
	f("-splitter.transport", "quic")
	f("-splitter.start", "now")
	f("-gop-cache", "1KiB")
	f("-gop-cache", "16383KiB")
	f("-splitter.hls-part", "99ms")
	f("-splitter.hls-part", "3s")
	f("-splitter.hls-window", "-1s")

	_, err := buildFromFlags(t, "-splitter.linger=-1s", "-splitter.reconnect-timeout=-1s", "-splitter.write-timeout=0",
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
		earlyTimeout:     time.Minute,
		startTimeout:     10 * time.Second,
		burstTimeout:     15 * time.Second,
		ReconnectTimeout: 30 * time.Second, Failback: 30 * time.Second, WriteTimeout: 5 * time.Second,
		Start: "instant", GOPCache: 512 << 20,
		Timeout: 5 * time.Second, Transport: "auto", Index: "on", MulticastTTL: 1,
		FFmpeg: "ffmpeg", AudioConversions: -1, TimeshiftDisk: 10 << 30}
	got := m.(*Splitter).opt
	want.protocols = got.protocols
	if got != want {
		t.Errorf("options %+v, want %+v", got, want)
	}
	f := got.protocols
	if f.HLS.Part != 300*time.Millisecond || f.HLS.Window != 14*time.Second || f.SRT.Latency != 120*time.Millisecond {
		t.Errorf("the protocols' defaults are %+v", f)
	}
	for _, past := range []string{"0", "16MiB"} {
		if _, err := buildFromFlags(t, "-splitter.udp=", "-gop-cache", past); err != nil {
			t.Error(err)
		}
	}
	var o Options
	o.SetProtocolFlags()
	if err := o.Validate(); err == nil {
		t.Error("the zero Options are valid")
	}
}

// The flags for HLS, SRT and WebRTC reach those protocols.
func TestProtocolOptions(t *testing.T) {
	_, err := buildFromFlags(t, "-splitter.hls-part=1ns", "-splitter.hls-window=-1ns", "-splitter.hls-memory=1",
		"-srt.latency=1ns", "-srt.passphrase=/=short", "-webrtc.ice-server=stun")
	checkErrorContains(t, err, "-splitter.hls-part", "-splitter.hls-window", "-splitter.hls-memory",
		"-srt.latency", "-srt.passphrase", "-webrtc.ice-server")
	_, err = buildFromFlags(t, "-webrtc.address=0.0.0.0")
	checkErrorContains(t, err, "-webrtc.address")
	for listener, want := range map[string]bool{"": false, ":8189": true} {
		m, err := buildFromFlags(t, "-splitter.udp=", "-webrtc="+listener)
		proxytest.Must(t, err)
		protocols := m.(*Splitter).Protocols()
		if _, isServed := protocols["webrtc"]; isServed != want {
			t.Errorf("with -webrtc %q, the protocols are %v", listener, protocols)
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
		mode, err := build(testEnv(t), nil)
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
