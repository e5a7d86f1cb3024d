package sdp

import "net/netip"

// Deprecated: Use [Destination].
type Place = Destination

// Deprecated: Use [Session.Destination].
func (s *Session) Where(i int) (p Destination, err error) { return s.Destination(i) }

// Deprecated: Use [WithAddressFamily].
func Facing(text []byte, viewer netip.Addr) []byte { return WithAddressFamily(text, viewer) }

// Deprecated: Use [IsRevealingHost].
func Telling(host string) bool { return IsRevealingHost(host) }

// Deprecated: Use [Reveals].
func Tells(line string, originAddrs []string) bool { return Reveals(line, originAddrs) }

// Deprecated: Use [Compatible].
func Same(a, b *Session, strict bool) bool { return Compatible(a, b, strict) }

// Deprecated: Use [PayloadTypeMap].
type Types = PayloadTypeMap

// Deprecated: Use [PayloadTypeMap.Lookup].
func (t *PayloadTypeMap) Of(payloadType uint8) (uint8, bool) { return t.Lookup(payloadType) }

// Deprecated: Use [MapPayloadTypes].
func Translate(announced, actual *Media) *PayloadTypeMap { return MapPayloadTypes(announced, actual) }

// Deprecated: Use [Session.IsVOD].
func (s *Session) Stored() bool { return s.IsVOD() }

// Deprecated: Use [Session.ForViewers].
func (s *Session) Edge() []byte { return s.ForViewers() }

// Deprecated: Use [Session.MediaSections].
func (s *Session) Sections(port int) string { return s.MediaSections(port) }

// Deprecated: Use [Media.IsPlayable].
func (m *Media) Watchable() bool { return m.IsPlayable() }

// Deprecated: Use [Media.CarriesMedia].
func (m *Media) Carries(payloadType uint8) bool { return m.CarriesMedia(payloadType) }

// Deprecated: Use [ParseFile].
func ParseSaved(text []byte) (*Session, error) { return ParseFile(text) }
