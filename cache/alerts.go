package cache

import (
	"hash/crc32"
	"net/http"
	"strconv"
	"strings"

	"weir/cache/internal/media"
	"weir/cache/internal/offload"
	"weir/cache/internal/sharing"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/alert"
)

// measureOffload counts a finished response for the alert on streams that are hardly shared.
func (v *viewerRequest) measureOffload() {
	if v.sent == 0 || v.hasFailed || v.isFromPeer() {
		return
	}
	c, host, path, s := v.c, v.key.Host(), v.req.URL.Path, v.status
	switch class := media.ClassOfPath(path); {
	case class.IsManifest():
	case class != media.Segment && !isMediaType(v.w.Header()):
	case s.hit, s.collapsed, s.fwdStatus == http.StatusNotModified:
		c.offload.CountShared(host, path, v.sent)
	case s.fwdStatus < http.StatusMultipleChoices:
		v.countFetch()
	}
}

// addToChecksum covers the bytes of a response that may have been fetched because of this viewer's credentials.
func (v *viewerRequest) addToChecksum(b []byte) {
	if v.status.stored && (v.status.fwd == "vary-miss" || sharing.MayHaveCredential(v.key.Query)) {
		v.checksum = crc32.Update(v.checksum, crc32.IEEETable, b)
	}
}

func isMediaType(h http.Header) bool {
	mediaType, _, _ := strings.Cut(h.Get("Content-Type"), ";")
	return playlist.OfType(strings.ToLower(mediaType)) == playlist.Segment
}

func (v *viewerRequest) countFetch() {
	f := offload.Fetch{
		Host: v.key.Host(), Request: v.req, Client: v.addr(), Header: v.w.Header(), Bytes: v.sent, Size: v.sent,
		HasSessions: v.c.sharing.HasSessions(v.key, v.req.URL.Path),
	}
	_, keyed, _ := strings.Cut(v.key.ID, "?")
	isFirstFill := v.status.stored && (v.status.fwd == uriMiss || v.status.fwd == "partial")
	if isFirstFill && !f.HasSessions && !sharing.MayHaveCredential(keyed) { // the common case
		return
	}
	if v.options.isBypassed {
		return
	}
	if v.options.credentials != nil {
		f.Declared = v.options.credentials.Values()
	}
	if size, err := strconv.ParseInt(f.Header.Get("Content-Length"), 10, 64); err == nil {
		f.Size = size
	}
	if f.Size == f.Bytes {
		f.Checksum = v.checksum
	}
	v.c.offload.CountFetch(f)
}

// Alerts reports streams that viewers do not share, and a slow disk.
func (c *Cache) Alerts() []alert.Alert {
	all := c.offload.Alerts()
	if c.store.tiers.Disk == nil {
		return all
	}
	if slowness := c.store.tiers.Disk.Slowness(); slowness != "" {
		all = append(all, alert.Alert{
			Kind: alert.DiskSlow, Error: slowness, NeedsLog: true,
			Message: "the disk of the cache is slow; check its load and health, or move -cache.dir from " + c.opt.Dir,
		})
	}
	return all
}
