//go:build e2e

package failover

import (
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// An nginxOrigin is an nginx-rtmp server.
type nginxOrigin struct {
	*proxytest.Process
	addr string
}

func startNginxOrigin(t *testing.T) nginxOrigin {
	addr := proxytest.Host() + harness.RTMPPort
	o := nginxOrigin{proxytest.Start(t, harness.NginxRTMP(t, addr, 4096)), addr}
	t.Cleanup(o.Kill) // it may be frozen
	proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
	return o
}

// publish starts the encoder of /live/a, and returns once the origin has the stream.
func (o nginxOrigin) publish(t *testing.T, options ...string) *proxytest.Process {
	args := []string{"-nostdin", "-v", "error", "-re", "-stream_loop", "-1", "-i", harness.ClipPath(), "-c", "copy"}
	args = append(append(args, options...), "-f", "flv", "rtmp://"+o.addr+"/live/a")
	encoder := proxytest.Start(t, exec.Command("ffmpeg", args...))
	viewer := harness.DialRTMP(t, o.addr, "play", "a")
	defer viewer.Conn.Close()
	viewer.Frame(t)
	return encoder
}

// Viewers at two edges share one pull, which follows the encoder from origin to origin.
func TestViewersFollowAStreamBetweenRTMPOrigins(t *testing.T) {
	harness.NeedPlayer(t, "ffmpeg")
	t.Parallel()
	a, b, c := startNginxOrigin(t), startNginxOrigin(t), startNginxOrigin(t)
	fleet := harness.StartFleet(t, 2, "-admission.shed-cpu=0", "-origin.handover=1ms",
		"-origin=rtmp://"+a.addr, "-origin=rtmp://"+b.addr, "-origin=rtmp://"+c.addr+"#backup")
	encoder := c.publish(t)
	var viewers []*edgetest.Watcher
	for _, e := range fleet.Edges {
		viewers = append(viewers, edgetest.Watch(t, e.RTSP+"/live/a", "tcp"))
	}
	wantPullFrom := func(o nginxOrigin) {
		t.Helper()
		proxytest.WaitFor(t, "one pull from "+o.addr, func() bool {
			pullers := fleet.Pullers()
			return len(pullers) == 1 && slices.Contains(pullers[0].List("/origins", "name", "streams"),
				o.addr+" [/live/a]")
		})
		edgetest.WaitForPackets(t, viewers, 0, 25)
		edgetest.WaitForPackets(t, viewers, 1, 25)
	}
	wantPullFrom(c)

	c.Kill()
	encoder.Kill()
	encoder = b.publish(t)
	wantPullFrom(b)

	for _, e := range fleet.Edges {
		e.Do(http.MethodPatch, "/origins/"+b.addr, `{"draining": true}`)
	}
	edgetest.WaitForPackets(t, viewers, 1, 150) // a drained origin keeps a stream that no other has
	encoder.Kill()
	a.publish(t)
	wantPullFrom(a)
}

// nginx-rtmp has no GOP cache, so a pull that starts just after a keyframe waits for the next one. So do other edges.
func TestLongGOPAtAnRTMPOrigin(t *testing.T) {
	if !*harness.Strict {
		t.Skip("needs -strict: the keyframe comes a second before the timeout")
	}
	harness.NeedPlayer(t, "ffmpeg")
	t.Parallel()
	o := startNginxOrigin(t)
	fleet := harness.StartFleet(t, 2, "-admission.shed-cpu=0", "-origin=rtmp://"+o.addr)
	single := harness.StartFleet(t, 1, "-admission.shed-cpu=0", "-source=/live/a=rtmp://"+o.addr+"/live/a")
	o.publish(t, strings.Fields("-c:v libx264 -preset ultrafast -tune zerolatency -s 64x64 -r 25 -g 250")...)
	var viewers sync.WaitGroup
	for _, e := range slices.Concat(fleet.Edges, single.Edges) {
		viewers.Go(func() {
			args := "-v error -show_entries stream=codec_name -of csv -analyzeduration 1M " + e.HTTP + "/live/a.flv"
			out, err := exec.Command("ffprobe", strings.Fields(args)...).CombinedOutput()
			if !strings.Contains(string(out), ",h264") || !strings.Contains(string(out), ",aac") {
				t.Errorf("%s lacks video or audio: %v: %s", e.Host, err, out)
			}
		})
	}
	viewers.Wait()
	if n := len(fleet.Pullers()); n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
}

// A pull keeps its session while the encoder stalls, until another origin has the stream.
func TestEncoderStallsAtAnRTMPOrigin(t *testing.T) {
	harness.NeedPlayer(t, "ffmpeg")
	t.Parallel()
	a, b := startNginxOrigin(t), startNginxOrigin(t)
	edge := harness.StartFleet(t, 1, "-admission.shed-cpu=0", "-splitter.timeout=10m",
		"-origin=rtmp://"+a.addr, "-origin=rtmp://"+b.addr).Edges[0]
	encoder := a.publish(t)
	t.Cleanup(encoder.Kill) // it ends frozen
	viewers := []*edgetest.Watcher{edgetest.Watch(t, edge.RTSP+"/live/a", "tcp")}
	edgetest.WaitForPackets(t, viewers, 1, 50)
	dials := slices.DeleteFunc(edge.List("/origins", "name", "dials"), func(row string) bool {
		return !strings.HasPrefix(row, a.addr)
	})

	encoder.Signal(syscall.SIGSTOP)
	proxytest.WaitFor(t, "a search at the other origin", func() bool {
		return slices.Contains(edge.List("/origins", "name", "sessions"), b.addr+" 1")
	})
	encoder.Signal(syscall.SIGCONT)
	edgetest.WaitForPackets(t, viewers, 1, 50)
	if now := edge.List("/origins", "name", "dials"); !slices.Contains(now, dials[0]) {
		t.Errorf("the dials have gone from %v to %v", dials, now)
	}

	encoder.Signal(syscall.SIGSTOP)
	b.publish(t)
	edgetest.WaitForPackets(t, viewers, 0, 100)
	edgetest.WaitForPackets(t, viewers, 1, 100)
}

// The edge does not wait for the old tracks at an origin that has never had the stream.
func TestTracksChangeAtAnRTMPOrigin(t *testing.T) {
	harness.NeedPlayer(t, "ffmpeg")
	t.Parallel()
	o := startNginxOrigin(t)
	edge := harness.StartFleet(t, 1, "-admission.shed-cpu=0", "-splitter.reconnect-timeout=10m",
		"-origin=rtmp://"+o.addr, "-origin=rtmp://"+startNginxOrigin(t).addr).Edges[0]
	encoder := o.publish(t)
	viewer := edgetest.Watch(t, edge.RTSP+"/live/a", "tcp")
	encoder.Kill()
	o.publish(t, "-c:a", "aac", "-ar", "11025")
	proxytest.WaitFor(t, "the viewer to be disconnected", func() bool { return viewer.Err() != nil })
	edgetest.WaitForPackets(t, []*edgetest.Watcher{edgetest.Watch(t, edge.RTSP+"/live/a", "tcp")}, 1, 1)
}

func TestAgentAnnouncesAnRTMPOrigin(t *testing.T) {
	harness.NeedPlayer(t, "ffmpeg")
	t.Parallel()
	o, host := startNginxOrigin(t), proxytest.Host()
	key := "-cluster.key-file=" + proxytest.File(t, "key", []byte(strings.Repeat("A", 43)+"="))
	edge := harness.StartFleet(t, 1, key, "-admission.shed-cpu=0", "-origin=rtmp://"+startNginxOrigin(t).addr).Edges[0]
	agent := proxytest.Start(t, exec.Command(harness.Binary(t), "agent", key, "-rtmp", o.addr,
		"-advertise", "rtmp="+o.addr, "-admin", host+harness.AdminPort, "-cluster.name", host,
		"-cluster.listen", host+harness.GossipPort, "-cluster.join", edge.Host+harness.GossipPort))
	t.Cleanup(agent.Kill)
	awaitState := func(state string) {
		proxytest.WaitFor(t, "the origin to be "+state, func() bool {
			return slices.Contains(edge.List("/origins", "name", "state"), fmt.Sprint(o.addr, " ", state))
		})
	}
	o.publish(t)
	awaitState("up")
	edgetest.WaitForPackets(t, []*edgetest.Watcher{edgetest.Watch(t, edge.RTSP+"/live/a", "tcp")}, 0, 1)
	o.Signal(syscall.SIGSTOP) // its kernel still accepts connections
	awaitState("down")
}
