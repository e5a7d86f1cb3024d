package origintest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"

	"github.com/bluenviron/gortsplib/v4"
	"go.uber.org/zap"
)

// An originInstance simulates one origin process, from binding its sockets until its connections have ended. Each
// Revive creates a new one.
type originInstance struct {
	rtsp, http *listener // http is nil without Options.HTTP
	udp        *udpPair  // nil without UDP
	server     *gortsplib.Server
	streams    []*stream
	handler    *rtspHandler
	live       *liveSource
	files      http.Handler
	log        *zap.Logger
}

// newInstance creates an instance and binds its sockets.
func newInstance(o *Origin) (*originInstance, error) {
	names := &ssrcPatcher{}
	l := &originInstance{
		live: &liveSource{clip: o.clip, faults: &o.faults, ssrcs: names, packetizers: newPacketizers(o.clip)},
		handler: &rtspHandler{opt: &o.opt, clip: o.clip, seen: &o.counters, faults: &o.faults, ssrcs: names,
			streams: map[string]*stream{}},
		files: fileHandler(&o.opt, &o.counters),
		log:   o.opt.Log,
	}
	if err := l.bind(o); err != nil {
		l.closeListeners()
		return nil, err
	}
	l.server = &gortsplib.Server{
		Handler:                  l.handler,
		RTSPAddress:              l.rtsp.Addr().String(),
		Listen:                   l.listen,
		DisableRTCPSenderReports: true,
		WriteQueueSize:           4096, // large, so that a busy machine drops no packets
	}
	if l.udp != nil {
		l.server.UDPRTPAddress = l.udp[0].LocalAddr().String()
		l.server.UDPRTCPAddress = l.udp[1].LocalAddr().String()
		l.server.ListenPacket = l.udp.listen
	}
	return l, nil
}

func (l *originInstance) bind(o *Origin) (err error) {
	if l.rtsp, err = listen(o.opt.Addr); err != nil {
		return fmt.Errorf("bind RTSP: %w", err)
	}
	// The listener terminates TLS, because gortsplib would also enable SRTP.
	l.rtsp.tls, l.rtsp.muted = o.opt.TLS, &o.faults.muted
	l.rtsp.accepted, l.rtsp.patch = o.counters.connection, l.live.ssrcs.patch
	if o.opt.HTTP != "" {
		if l.http, err = listen(o.opt.HTTP); err != nil {
			return fmt.Errorf("bind HTTP: %w", err)
		}
		l.http.muted = &o.faults.muted
	}
	if o.opt.UDP {
		l.udp, err = listenPair(l.rtsp.Addr().(*net.TCPAddr).IP)
	}
	return err
}

// listen is gortsplib's Listen hook. It creates the streams, which need a partly started server and must exist before
// the first connection.
func (l *originInstance) listen(_, _ string) (net.Listener, error) {
	if err := l.addStreams(); err != nil {
		l.closeStreams()
		return nil, err
	}
	return l.rtsp, nil
}

func (l *originInstance) addStreams() error {
	for path, which := range map[string][]int{
		clockPath: {video, audio}, "/live/video": {video}, "/live/radio": {audio},
		vodPath: {video, audio},
	} {
		s, err := newStream(l.server, l.live.clip, which...)
		if err != nil {
			return err
		}
		l.streams = append(l.streams, s)
		l.handler.streams[path] = s
		if path == vodPath {
			err = s.makeVOD()
		} else {
			l.live.add(s)
		}
		if err != nil {
			return err
		}
	}
	for _, path := range l.handler.opt.Live {
		l.handler.streams[path] = l.handler.streams[clockPath]
	}
	return nil
}

func (l *originInstance) closeStreams() {
	for _, s := range l.streams {
		s.Close()
	}
}

// run serves until ctx is done or the instance is killed.
func (l *originInstance) run(ctx context.Context) error {
	if err := l.server.Start(); err != nil {
		l.closeListeners()
		return fmt.Errorf("start RTSP: %w", err)
	}
	l.log.Info("origin listening", zap.Stringer("addr", l.rtsp.Addr()))
	ctx, cancel := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { l.closeListenersAfter(ctx) })
	work.Go(func() { l.live.pace(ctx) })
	work.Go(l.serveFiles)

	err := l.server.Wait() // returns once the listener and all connections are closed
	cancel()
	work.Wait()
	l.closeStreams()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

func (l *originInstance) closeListenersAfter(ctx context.Context) {
	<-ctx.Done()
	l.closeListeners()
}

// closeListeners closes the bound sockets, which makes the servers close their connections.
func (l *originInstance) closeListeners() {
	for _, s := range []*listener{l.rtsp, l.http} {
		if s != nil {
			s.Close()
		}
	}
	if l.udp != nil {
		l.udp.close()
	}
}

// kill resets all connections and then closes the listeners.
func (l *originInstance) kill() {
	for _, s := range []*listener{l.rtsp, l.http} {
		if s != nil {
			s.kill()
		}
	}
	l.closeListeners()
}
