//go:build e2e

package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

func startDemo(t *testing.T) (p *proxytest.Process, admin string) {
	admin = proxytest.ClosedAddr(t)
	flags := fmt.Sprintf("demo -viewers 1 -rtsp %s -http %s -admin %s -splitter.udp= -admission.shed-cpu 0 "+
		"-origin.timeout 1m -splitter.timeout 1m", proxytest.ClosedAddr(t), proxytest.ClosedAddr(t), admin)
	p = proxytest.Start(t, exec.Command("weir", strings.Fields(flags)...))
	t.Cleanup(func() { stopDemo(p) }) // it removes its temporary files
	awaitOutput(t, p, "cluster -admin")
	return p, admin
}

func stopDemo(p *proxytest.Process) {
	if !p.HasExited() {
		p.Signal(os.Interrupt)
		p.Wait() // the caller checks the output
	}
}

func awaitOutput(t *testing.T, p *proxytest.Process, text string) {
	proxytest.WaitFor(t, text, func() bool { return strings.Contains(p.Output(), text) })
}

// The printed command moves the stream to the other origin, and does not affect a second demo.
func TestDemoDrain(t *testing.T) {
	t.Parallel()
	demo, admin := startDemo(t)
	_, otherAdmin := startDemo(t)
	awaitBody(t, "http://"+admin+"/api/v1/streams/live/clock", `"live"`)
	hint := regexp.MustCompile(`keep playing from (\w+):\n\n(.*)`).FindStringSubmatch(demo.Output())
	if out, err := exec.Command("sh", "-c", hint[2]).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", hint[2], err, out)
	}
	list := func(command, admin string) string {
		out, err := exec.Command("weir", command, "-admin", admin).Output()
		proxytest.Must(t, err)
		return string(out)
	}
	nodes := list("cluster", admin)
	standby := regexp.MustCompile(hint[1] + ` .* (rtsp://\S+)`).FindStringSubmatch(nodes)[1]
	proxytest.WaitFor(t, "the stream to move", func() bool {
		return strings.Contains(list("origins", admin), standby+" serves /live/clock")
	})
	other := list("cluster", otherAdmin)
	if !strings.Contains(other, "1 edge, 2 origins") || strings.Contains(other, "draining") {
		t.Errorf("the second demo has\n%s", other)
	}
	stopDemo(demo)
	if out := demo.Output(); !strings.Contains(out, " 1, 0 packets lost") || strings.Contains(out, "viewer failed") {
		t.Errorf("the viewer did not keep playing:\n%s", out)
	}
}
