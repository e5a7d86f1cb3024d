package relay

import (
	"errors"

	"weir/proxy"
)

var errNotVOD = errors.New("it is not known to be a recording, and the viewer may have only those")

// forbid refuses viewers who may have recordings only, unless the description says that
// the stream has an end.
func (uc *upstreamConn) checkVODOnly() error {
	if !uc.viewer.rc.Viewer.Recorded {
		return nil
	}
	uc.mu.Lock()
	defer uc.mu.Unlock()
	if uc.sdp != nil && uc.sdp.Stored() {
		return nil
	}
	return &proxy.Refusal{Reason: proxy.Forbidden, Err: errNotVOD}
}
