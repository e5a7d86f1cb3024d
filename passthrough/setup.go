package passthrough

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/rtsp"
	"weir/proxy/traffic/uplink"
)

// maxTracks limits the tracks per session, and thus the ports and channels that one admission slot can take.
const maxTracks = 16

// A pendingSetup holds the resources reserved for a SETUP until the origin responds.
type pendingSetup struct {
	transport transportSpec // selected from the viewer's offers
	track     *track
	ticket    proxy.Ticket // for a new session; nil if the session exists
}

// release frees the resources of a failed SETUP.
func (su *pendingSetup) release() {
	if su.track != nil {
		su.track.free()
	}
	if su.ticket != nil {
		outcome.DiscardSession(su.ticket)
		su.ticket.Close()
	}
}

// prepareSetup reserves the admission slot and the channels or ports for a SETUP before it is sent to the origin.
func (uc *upstreamConn) prepareSetup(ctx context.Context, tx *originTransaction) error {
	c := tx.conn
	allowsUDP := uc.relay.ports != nil && !c.rc.Viewer.Secure // the media of a TLS viewer must stay encrypted
	t, err := chooseTransport(tx.req.Header.Get("Transport"), addrOf(c.rc.RemoteAddr()), allowsUDP)
	if err != nil {
		return err
	}
	if s := tx.session; s != nil && t.TCP == s.isUDP() {
		return &proxy.Refusal{Reason: proxy.BadTransport, Err: fmt.Errorf("session %s cannot mix TCP and UDP", s.id)}
	}
	if s := tx.session; s != nil && len(s.listTracks()) >= maxTracks {
		return &proxy.Refusal{Reason: proxy.TooMany, Err: fmt.Errorf("session %s has %d tracks", s.id, maxTracks)}
	}
	tx.setup = &pendingSetup{transport: t}
	if tx.session == nil {
		err = uc.admit(ctx, tx)
	}
	if err == nil {
		tx.setup.track, err = uc.newTrack(c, t)
	}
	if err != nil {
		tx.dropSetup()
		return err
	}
	// Interleaved TCP needs no ports, crosses any NAT and reveals a dead origin immediately.
	tx.transport = t.forOrigin(tx.setup.track.source.Load().channels)
	return nil
}

// admit obtains an admission ticket for a new session.
func (uc *upstreamConn) admit(ctx context.Context, tx *originTransaction) error {
	if err := uc.checkVODOnly(); err != nil {
		return err
	}
	ticket, err := uc.relay.Env.Gate.Admit(ctx, uc.viewer.rc.Viewer)
	if err != nil {
		return err
	}
	tx.setup.ticket = ticket
	return ticket.Declare(proxy.BitRate(uc.currentSDP().BitRate()))
}

// currentSDP returns the stream's SDP, which is empty if it is unknown. The caller must not modify it.
func (uc *upstreamConn) currentSDP() *sdp.Session {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return cmp.Or(uc.sdp, &sdp.Session{})
}

// storeSDP parses and stores the stream's SDP.
func (uc *upstreamConn) storeSDP(body []byte) {
	s, err := sdp.Parse(body)
	if err != nil {
		uc.log.Debug("forwarding an SDP that cannot be parsed", zap.Error(err))
		return
	}
	uc.mu.Lock()
	defer uc.mu.Unlock()
	uc.sdp = s
}

// finishSetup applies the origin's response to a SETUP. It adds the track, creating the session if this is the first
// one, and returns the Transport header for the viewer.
func (uc *upstreamConn) finishSetup(tx *originTransaction, res *wire.Response) (string, error) {
	if res.Code != 200 {
		tx.dropSetup()
		return "", nil
	}
	su := tx.setup
	tx.setup = nil
	id, timeout, ok := parseSession(res.Header.Get("Session"))
	agreed := parseInterleaved(res.Header.Get("Transport"), su.track.source.Load().channels)
	if !ok && tx.session == nil || agreed == nil { // some origins send Session only in the first response
		su.release()
		if ok && tx.session == nil { // the origin has created a session that the edge will not use
			uc.teardownOrphan(id)
		}
		return "", &proxy.Refusal{Reason: proxy.OriginBad,
			Err: fmt.Errorf("invalid SETUP response: Session %.40q, Transport %.80q",
				res.Header.Get("Session"), res.Header.Get("Transport"))}
	}
	if err := uc.findOrCreateSession(tx, su, id, timeout); err != nil {
		su.release()
		return "", err
	}
	if su.ticket != nil { // the track joined an existing session, which has its own ticket
		outcome.DiscardSession(su.ticket)
		su.ticket.Close()
	}
	su.track.setupRequest, su.track.transport = saveRequest(tx.req), su.transport
	var types *sdp.PayloadTypeMap
	su.track.index, su.track.media, types = uc.findMedia(tx.req.URL)
	su.track.ssrc = agreed.ssrc()
	if !uc.addTrack(tx.session, su.track, agreed.Channels, types) {
		return "", &proxy.Refusal{Reason: proxy.NoSession}
	}
	if su.transport.TCP {
		return su.transport.responseTCP(*agreed, su.track.viewerChannels), nil
	}
	return su.transport.responseUDP(*agreed, [2]int{su.track.pair.Port(), su.track.pair.Port() + 1}), nil
}

// parseInterleaved returns the interleaved transport in a SETUP response, or nil if there is none. Some origins omit
// the channels, which means that they accept the offered ones.
func parseInterleaved(header string, offered [2]int) *transportSpec {
	for _, t := range parseTransports(header) {
		if !t.TCP {
			continue
		}
		if t.Channels == rtsp.NoPair {
			t.Channels = offered
		}
		return &t
	}
	return nil
}

// findOrCreateSession sets tx.session for a SETUP without a Session header. Some origins use one session per
// connection, so the response may name an existing session, or one that is still migrating to this connection.
func (uc *upstreamConn) findOrCreateSession(
	tx *originTransaction, su *pendingSetup, origin string, timeout time.Duration,
) error {
	if tx.session != nil {
		return nil
	}
	uc.mu.Lock()
	defer uc.mu.Unlock()
	s := cmp.Or(uc.sessions[origin], uc.incoming[origin])
	switch {
	case uc.err != nil: // a session added after closing would never be ended
		return uc.err
	case s == nil:
		s = uc.newSession(origin, timeout, su.ticket)
		su.ticket = nil // now owned by the session
		uc.sessions[origin] = s
		uc.relay.addSession(s)
	case s.isUDP() == su.transport.TCP:
		return &proxy.Refusal{Reason: proxy.BadTransport, Err: fmt.Errorf("session %s cannot mix TCP and UDP", s.id)}
	}
	tx.session = s
	return nil
}

func (uc *upstreamConn) newSession(origin string, timeout time.Duration, ticket proxy.Ticket) *session {
	if timeout <= 0 || timeout > rtsp.SessionTimeout {
		timeout = rtsp.SessionTimeout
	}
	now := time.Now()
	s := &session{id: rand.Text(), conn: uc.viewer, log: uc.log, done: make(chan struct{}),
		usage: sessionAccounting{ticket: ticket, start: now}, keepalive: keepaliveState{timeout: timeout}}
	path, isLive := uc.viewer.rc.Viewer.Path, uc.sdp != nil && !uc.sdp.IsVOD()
	s.usage.uplink = uc.relay.uplink.NewStream(uplink.Config{Name: path, Path: path, CanEnd: isLive, Burst: time.Second})
	s.binding.Store(&originSessionRef{uc, origin})
	s.keepalive.lastSeen.Store(now)
	s.keepalive.controlConn.Store(uc.viewer)
	s.keepalive.lastRequest.Store(now)
	return s
}

// applyChannels records the channels that the origin chose for a track, and its payload type mapping. uc.mu must be
// held.
func (uc *upstreamConn) applyChannels(t *track, agreed [2]int, types *sdp.PayloadTypeMap) {
	if w := t.source.Load(); agreed != w.channels || types != nil {
		releasePair(&uc.channels, w.channels)
		t.source.Store(&originTrackRef{conn: uc, channels: agreed, types: types})
		uc.channels[byte(agreed[0])], uc.channels[byte(agreed[1])] = true, true
	}
}

// addTrack starts forwarding a track's media. If the session has ended in the meantime, it frees the track and returns
// false.
func (uc *upstreamConn) addTrack(s *session, t *track, agreed [2]int, types *sdp.PayloadTypeMap) bool {
	t.session = s
	uc.locked(func() {
		uc.applyChannels(t, agreed, types)
		uc.routes.Store(uc.routes.Load().with(t))
	})
	if !s.addTrack(t) {
		uc.locked(func() { uc.routes.Store(uc.routes.Load().without(s)) })
		t.free()
		return false
	}
	if t.pair != nil {
		s.conn.spawn(func() { t.readUDP(t.pair.RTP, 0) })
		s.conn.spawn(func() { t.readUDP(t.pair.RTCP, 1) })
	}
	return true
}

var errNotVOD = errors.New("the viewer is authorized only for VOD, and the stream has no fixed duration")

// checkVODOnly refuses a viewer that is authorized only for VOD, unless the SDP shows that the stream has a fixed
// duration.
func (uc *upstreamConn) checkVODOnly() error {
	if !uc.viewer.rc.Viewer.Recorded || uc.currentSDP().IsVOD() {
		return nil
	}
	return &proxy.Refusal{Reason: proxy.Forbidden, Err: errNotVOD}
}
