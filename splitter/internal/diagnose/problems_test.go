package diagnose

import (
	"strconv"
	"testing"

	"weir/proxy/sdp"
)

// Each cause is logged once, up to a limit, and again after the tracks have changed.
func TestProblemsAreLoggedOncePerCause(t *testing.T) {
	var p outputProblemLog
	m := &sdp.Media{}
	for range 2 {
		for i := range 2 * maxLoggedCauses {
			cause := strconv.Itoa(i)
			if a, b := p.addBlocked(m, cause), p.addBlocked(m, cause); a != (i < maxLoggedCauses) || b {
				t.Fatalf("cause %d: logged %v, and then %v", i, a, b)
			}
		}
		p.reset()
	}
}
