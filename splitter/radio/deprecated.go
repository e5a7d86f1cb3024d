package radio

// Piece is the former name of Chunk.
//
// Deprecated: Use [Chunk].
type Piece = Chunk

// Metadata is the former name of ICYInterleaver.
//
// Deprecated: Use [ICYInterleaver].
type Metadata = ICYInterleaver

// Source is the former name of PacketReader.
//
// Deprecated: Use [PacketReader].
type Source = PacketReader

// Title is the former name of NowPlayingTitle.
//
// Deprecated: Use [NowPlayingTitle].
type Title = NowPlayingTitle
