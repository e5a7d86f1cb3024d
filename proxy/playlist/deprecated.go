package playlist

// Deprecated: Use [EncryptionKey].
type Lock = EncryptionKey

// Deprecated: Use [MediaSegment].
type SegmentOf = MediaSegment

// Deprecated: Use [PartialSegment].
type PartOf = PartialSegment

// Deprecated: Use [IsMediaFile].
func Film(path string) bool { return IsMediaFile(path) }

// Deprecated: Use [IsSegmentName].
func Piece(path string) bool { return IsSegmentName(path) }

// Deprecated: Use [MayBeContinuous].
func Endless(path string) bool { return MayBeContinuous(path) }

// Deprecated: Use [MayBeManifest].
func MayList(path string) bool { return MayBeManifest(path) }

// Deprecated: Use [Kind.IsManifest].
func (k Kind) Lists() bool { return k.IsManifest() }

// Deprecated: Use [Kind.IsStreamResource].
func (k Kind) Listed() bool { return k.IsStreamResource() }

// Deprecated: Use [HLS.AudioURI].
func (h *HLS) Sound(of *Variant) string { return h.AudioURI(of) }
