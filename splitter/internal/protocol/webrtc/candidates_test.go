package webrtc

import (
	"fmt"
	"net"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
)

func TestAddressOrder(t *testing.T) {
	parse := func(list string) (all []netip.Addr) {
		for text := range strings.FieldsSeq(list) {
			all = append(all, netip.MustParseAddr(text))
		}
		return all
	}
	for requested, want := range map[string]string{
		"127.0.0.1":  "[192.0.2.1 100.64.0.7 172.17.0.1 127.0.0.1]",
		"100.64.0.7": "[100.64.0.7 192.0.2.1 100.64.0.7 172.17.0.1]",
	} {
		got := orderAddrs(parse(requested)[0], parse("192.0.2.1 172.17.0.1 100.64.0.7"), parse("172.17.0.1"))
		if fmt.Sprint(got) != want {
			t.Errorf("for a request to %s: %v, want %s", requested, got, want)
		}
	}
	for name, want := range map[string]bool{"eth0": false, "br0": false, "docker0": true, "br-5f2c": true} {
		up, down := net.Interface{Name: name, Flags: net.FlagRunning}, net.Interface{Name: name}
		if isUnlikely(up) != want || !isUnlikely(down) {
			t.Errorf("%s has the wrong rank", name)
		}
	}
}

func TestOmittedAddressesAreLogged(t *testing.T) {
	socket := must(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	defer socket.Close()
	core, logs := observer.New(zap.WarnLevel)
	s := &Server{cfg: Config{Log: zap.New(core)}, listener: &proxy.PacketListener{UDPConn: socket}}
	for i := range maxCandidates + 1 {
		s.cfg.addresses = append(s.cfg.addresses, publicAddress{host: fmt.Sprint("192.0.2.", i)})
	}
	got := s.candidates(httptest.NewRequest("POST", "/", nil))
	if len(got) != maxCandidates || logs.Len() != 1 {
		t.Fatalf("%d candidates and %d warnings", len(got), logs.Len())
	}
	if omitted := fmt.Sprint(logs.All()[0].ContextMap()["omitted"]); omitted != "[192.0.2.8]" {
		t.Errorf("the warning names %s", omitted)
	}
}
