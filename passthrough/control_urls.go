package passthrough

import (
	"cmp"
	"strings"

	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
)

// advertisedTracks is the SDP and the control URLs that the viewer received from its first origin. After a failover,
// the new origin may use different control URLs and payload types. It is immutable.
type advertisedTracks struct {
	sdp      *sdp.Session
	controls []string // control URL of each media section, in the viewer's form
}

// viewerTracks returns the SDP and the control URLs that the viewer was given, or nil if there is no SDP. uc.mu must be
// held.
func (uc *upstreamConn) viewerTracks() *advertisedTracks {
	if uc.originalTracks != nil || uc.sdp == nil {
		return uc.originalTracks
	}
	t := &advertisedTracks{sdp: uc.sdp}
	for _, m := range uc.sdp.Media {
		t.controls = append(t.controls, uc.urls.toViewer(uc.urls.absoluteControl(m.Control)))
	}
	return t
}

// findMedia returns the media section of the viewer's SDP that a SETUP URL refers to, or index -1. types maps the
// origin's payload types to the viewer's if they differ.
func (uc *upstreamConn) findMedia(url string) (index int, m sdp.Media, types *sdp.PayloadTypeMap) {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	t := uc.viewerTracks()
	if t == nil {
		return -1, sdp.Media{}, nil
	}
	for i, m := range t.sdp.Media {
		if len(t.sdp.Media) == 1 || isSameTrack(url, t.controls[i]) {
			return i, m, sdp.MapPayloadTypes(&m, &uc.sdp.Media[i])
		}
	}
	return -1, sdp.Media{}, nil
}

// mapControls maps each track's control URL, as the viewer knows it, to the control URL in res, the new origin's
// DESCRIBE response. It returns false if a track cannot be mapped.
func (m *sessionMigration) mapControls(t *advertisedTracks, res *wire.Response) bool {
	base := cmp.Or(res.Header.Get("Content-Base"), res.Header.Get("Content-Location"))
	if _, _, _, absolute := splitURL(base); !absolute {
		base = m.next.urls.originURL()
	}
	var all []controlURLMapping
	for i, name := range t.controls {
		control := m.next.urls.absoluteControl(m.sdp.Media[i].Control)
		if m.next.urls.toViewer(control) == name {
			continue
		}
		if name == "" || control == "" || control == "*" || hasIllegalChars(base+control) {
			return false
		}
		if _, _, _, absolute := splitURL(control); !absolute {
			control = strings.TrimSuffix(base, "/") + "/" + strings.TrimPrefix(control, "/")
		}
		all = append(all, controlURLMapping{name, name, control})
	}
	m.next.urls.setAliases(all)
	return true
}

// A controlURLMapping maps the control URL that the viewer knows for a track to that of the current origin.
type controlURLMapping struct {
	name   string // from the viewer's SDP; absolute or relative
	viewer string // initially name; later the URL that the viewer requested
	origin string // absolute URL on the current origin
}

// setAliases replaces the control URL aliases.
func (u *urlMapper) setAliases(all []controlURLMapping) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.controlURLs = all
}

// aliasToOrigin returns the origin's URL for a track that the viewer knows by an alias.
func (u *urlMapper) aliasToOrigin(requested string) (origin string, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for i := range u.controlURLs {
		if a := &u.controlURLs[i]; isSameTrack(requested, a.name) {
			a.viewer = requested
			return a.origin, true
		}
	}
	return "", false
}

// aliasToViewer returns the viewer's alias for a track URL of the origin.
func (u *urlMapper) aliasToViewer(origin string) (viewer string, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, a := range u.controlURLs {
		if isSameTrack(origin, a.origin) {
			return a.viewer, true
		}
	}
	return "", false
}

// originURL returns the stream's URL on the origin.
func (u *urlMapper) originURL() string { return u.origin + u.originPath + u.originQuery }
