package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"flag"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/uplink"
	"weir/splitter"
)

const (
	frameInterval = 40 * time.Millisecond
	framesPerGOP  = 25
)

// Wherever in a GOP a source fails, video resumes at a keyframe, and the timestamps of each track step forward by no
// more than the pause in docs/reference/performance.md#failover.
//
//e2e:batched
func TestFailoverLosesNoMoreThanDocumented(t *testing.T) {
	t.Parallel()
	f := func(name string, start func(*testing.T, replicaPair) proxy.Mode, fail func(*replica), limit time.Duration) {
		t.Run(name, func(t *testing.T) {
			var longest time.Duration
			for phase := range time.Duration(framesPerGOP) {
				synctest.Test(t, func(t *testing.T) {
					replicas := replicaPair{newReplica(t, 0), newReplica(t, 1)}
					viewer := watchInMemory(t, start(t, replicas))
					<-time.After(5*time.Second + phase*frameInterval + frameInterval/2) // the usual gap is known by then
					fail(replicas[0])
					<-time.After(3 * time.Second)
					proxytest.Must(t, viewer.Err())
					video, audio := viewer.Received(0), viewer.Received(1)
					if video[0].Head[1] != 0 {
						t.Error("the replica that failed was not on the air")
					}
					checkDecodable(t, video)
					longest = max(longest, longestStep(t, video, 90000), longestStep(t, audio, 48000))
				})
			}
			t.Logf("the longest step is %v", longest)
			if longest > limit {
				t.Errorf("want at most %v", limit)
			}
		})
	}
	pulled := withOrigins(splitterFlags, "-splitter.udp=")
	relayed := withOrigins(passthrough.Flags, "-passthrough.udp=")
	f("origin killed", pulled, (*replica).kill, 1100*time.Millisecond)
	f("origin frozen", pulled, (*replica).freeze, 2200*time.Millisecond)
	f("relayed origin killed", relayed, (*replica).kill, 1100*time.Millisecond)
	f("relayed origin frozen", relayed, (*replica).freeze, 2200*time.Millisecond)
	f("encoder killed", withEncoders, (*replica).kill, 100*time.Millisecond)
	f("encoder frozen", withEncoders, (*replica).freeze, 1100*time.Millisecond)
}

// checkDecodable checks that each frame is a keyframe, or follows its predecessor from the same replica.
func checkDecodable(t *testing.T, video []edgetest.Packet) {
	for i, p := range video[1:] {
		previous := video[i]
		isNext := p.Head[1] == previous.Head[1] && frameNumber(p) == frameNumber(previous)+1
		if !isNext && frameNumber(p)%framesPerGOP != 0 {
			t.Errorf("frame %d follows frame %d without a keyframe", frameNumber(p), frameNumber(previous))
		}
	}
}

// longestStep returns the largest difference between two packets of a track, by their RTP timestamps or by their
// content. The track must be continuous, and live at the end.
func longestStep(t *testing.T, track []edgetest.Packet, clockRate time.Duration) (longest time.Duration) {
	for i, p := range track[1:] {
		previous := track[i]
		step := time.Duration(int32(p.Stamp-previous.Stamp)) * time.Second / clockRate
		if step <= 0 || p.Seq != previous.Seq+1 || p.SSRC != previous.SSRC {
			t.Errorf("packet %+v follows %+v", p, previous)
		}
		longest = max(longest, step, time.Duration(frameNumber(p)-frameNumber(previous))*frameInterval)
	}
	if silence := time.Since(track[len(track)-1].At); silence > 2*frameInterval {
		t.Errorf("the track has been silent for %v", silence)
	}
	return longest
}

func frameNumber(p edgetest.Packet) int { return int(binary.BigEndian.Uint16(p.Head[2:])) }

// A registrar declares the flags of a built-in mode.
type registrar func(*flag.FlagSet) builtin.Builder

// splitterFlags is the registrar of a splitter without a VOD library.
func splitterFlags(fs *flag.FlagSet) builtin.Builder {
	build := splitter.Flags(fs)
	return func(env builtin.Env) (proxy.Mode, error) { return build(env, nil) }
}

// withOrigins returns a function that starts a mode with the replicas as its origins.
func withOrigins(register registrar, udpFlag string) func(*testing.T, replicaPair) proxy.Mode {
	return func(t *testing.T, replicas replicaPair) proxy.Mode {
		origins := &replicaOrigins{replicas: replicas}
		return startInMemory(t, register, origins, origins, udpFlag)
	}
}

// withEncoders starts a splitter with the replicas as its primary and its backup encoder.
func withEncoders(t *testing.T, replicas replicaPair) proxy.Mode {
	mode := startInMemory(t, splitterFlags, &proxytest.Upstream{}, proxy.NoOrigins{}, "-splitter.udp=", "-publish=/cam")
	announce := &wire.Request{Method: "ANNOUNCE", URL: "rtsp://edge/cam", Body: []byte(proxytest.SDPVideoAudio)}
	announce.Header.Add("CSeq", "1")
	for i, query := range []string{"", "backup=1"} {
		conn := dialInMemory(t, mode, &proxy.Viewer{Path: "/cam", Query: query, Publish: true}, announce)
		p := proxytest.NewPlayer(t, conn, "rtsp://edge/cam")
		edgetest.Announce(p, proxytest.SDPVideoAudio)
		for _, track := range []string{"/trackID=0", "/trackID=1"} {
			p.SaveSession(p.Request(200, "SETUP", track, "Transport", "RTP/AVP/TCP;mode=record"))
		}
		p.Request(200, "RECORD", "")
		replicas[i].serve(conn)
		replicas[i].play(conn)
		<-time.After(framesPerGOP * frameInterval)
	}
	return mode
}

// startInMemory runs a mode without a front. Other flags have their defaults.
func startInMemory(
	t *testing.T, register registrar, up proxy.Upstream, origins proxy.Origins, flags ...string,
) proxy.Mode {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	build := register(fs)
	proxytest.Must(t, fs.Parse(flags))
	env := proxytest.Env(t)
	env.Upstream = up
	mode, err := build(builtin.Env{Env: env, Origins: origins, Uplink: uplink.New()})
	proxytest.Must(t, err)
	proxytest.Background(t, mode.Run)
	return mode
}

func dialInMemory(t *testing.T, mode proxy.Mode, v *proxy.Viewer, first *wire.Request) net.Conn {
	l := proxytest.NewPipeListener()
	v.Addr, v.Protocol = proxytest.Addr(1), "rtsp"
	proxytest.Go(t, func(ctx context.Context) {
		if conn, err := l.Accept(); err == nil {
			mode.ServeRTSP(ctx, proxy.NewRTSPConn(conn, first, v, nil, nil))
		}
	})
	conn, err := l.Dial()
	proxytest.Must(t, err)
	return conn
}

func watchInMemory(t *testing.T, mode proxy.Mode) *edgetest.Watcher {
	conn := dialInMemory(t, mode, &proxy.Viewer{Path: "/cam"}, &wire.Request{Method: "OPTIONS", URL: "rtsp://edge/cam"})
	w, err := edgetest.Open(rtspclient.Options{URL: "rtsp://edge/cam", Conn: conn})
	proxytest.Must(t, err)
	t.Cleanup(w.Leave)
	return w
}

// replicaOrigins stands in for the balancer, which needs real sockets. It has no health checks, so the mode has to
// notice each failure itself.
type replicaOrigins struct {
	proxytest.Upstream
	proxy.NoOrigins
	replicas replicaPair
}

func (*replicaOrigins) Others(_ string, than ...string) bool { return len(than) < 2 }

func (o *replicaOrigins) DialRTSP(_ context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	for i, r := range o.replicas {
		name := "origin" + strconv.Itoa(i)
		if r.alive.Err() != nil || slices.Contains(w.Avoid, name) {
			continue
		}
		client, server := net.Pipe()
		r.serve(server)
		target := &url.URL{Scheme: "rtsp", Host: name, Path: w.Path}
		return &proxy.Link{Conn: client, URL: target, Origin: name, Fail: func(error) {}}, nil
	}
	return nil, &proxy.Refusal{Reason: proxy.OriginDown}
}

type replicaPair [2]*replica

// A replica is one of two RTSP sources of the same live program. Like a camera, it has no GOP cache. Each payload is a
// NAL unit header, the replica's ID and the frame's number.
type replica struct {
	id       byte
	start    time.Time
	alive    context.Context
	cancel   context.CancelFunc
	isFrozen atomic.Bool
	wg       sync.WaitGroup
}

func newReplica(t *testing.T, id byte) *replica {
	r := &replica{id: id, start: time.Now()}
	r.alive, r.cancel = context.WithCancel(t.Context())
	t.Cleanup(r.wg.Wait)
	return r
}

func (r *replica) kill()   { r.cancel() }
func (r *replica) freeze() { r.isFrozen.Store(true) }

// serve responds to requests until the replica is killed.
func (r *replica) serve(conn net.Conn) {
	context.AfterFunc(r.alive, func() { conn.Close() })
	r.wg.Go(func() {
		in := wire.NewReader(bufio.NewReader(conn))
		for m, err := in.Next(); err == nil; m, err = in.Next() {
			if req, ok := m.(*wire.Request); ok {
				r.respond(conn, req)
			}
		}
	})
}

func (r *replica) respond(conn net.Conn, req *wire.Request) {
	res := wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	res.Header.Add("Session", "1")
	switch req.Method {
	case "DESCRIBE":
		res.Header.Add("Content-Type", "application/sdp")
		res.Body = []byte(proxytest.SDPVideoAudio)
	case "SETUP":
		res.Header.Add("Transport", req.Header.Get("Transport"))
	case "PLAY":
		defer r.play(conn)
	}
	r.write(conn, res.Append(nil))
}

// play sends the program from its next frame on.
func (r *replica) play(conn net.Conn) {
	camera := proxytest.NewCamera(func(track int, pkt []byte, _ time.Time) {
		r.write(conn, append([]byte{'$', byte(2 * track), 0, byte(len(pkt))}, pkt...))
	})
	for range r.id {
		camera.Renumber()
	}
	r.wg.Go(func() {
		for proxy.Sleep(r.alive, frameInterval-time.Since(r.start)%frameInterval) {
			n := uint16(time.Since(r.start) / frameInterval)
			payload := binary.BigEndian.AppendUint16([]byte{0x41, r.id}, n)
			if n%framesPerGOP == 0 {
				payload[0] = 0x65
			}
			for track, ticks := range []uint32{3600, 1920} {
				camera.TS[track] += ticks
				camera.Send(track, time.Now(), true, payload...)
			}
		}
	})
}

func (r *replica) write(conn net.Conn, b []byte) {
	if !r.isFrozen.Load() {
		conn.Write(b) //nolint:errcheck // the edge may have disconnected
	}
}
