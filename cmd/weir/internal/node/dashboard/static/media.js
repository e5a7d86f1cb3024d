// Shows frames and tracks, for the stream view and the source test.

import {el} from './ui.js';

// decodeFrame returns a canvas with the frame in a JPEG or MP4 file, or null if the browser cannot decode it.
export async function decodeFrame(blob) {
  const isImage = blob.type.startsWith('image/'), src = URL.createObjectURL(blob);
  const media = el(isImage ? 'img' : 'video', {src, preload: 'auto'});
  const isDecoded = await new Promise(resolve => {
    media.onload = media.onloadeddata = () => resolve(true);
    media.onerror = () => resolve(false);
    setTimeout(resolve, 10_000, false); // a phone may load no video without a tap
  });
  const [width, height] = isImage ? [media.naturalWidth, media.naturalHeight] : [media.videoWidth, media.videoHeight];
  const canvas = isDecoded && width ? el('canvas', {width, height, role: 'img', 'aria-label': 'A frame'}) : null;
  canvas?.getContext('2d').drawImage(media, 0, 0);
  URL.revokeObjectURL(src);
  if (!isImage) stopMedia(media);
  return canvas;
}

// stopMedia releases the connection and the decoder of a video element.
export function stopMedia(video) {
  video.removeAttribute('src');
  video.load();
}

export const cannotDecode = 'This browser cannot decode the video.';

const typeNames = {video: 'Video', audio: 'Audio', text: 'Subtitles', application: 'Data'};
const roleNames = {'description': 'audio description', 'forced-subtitle': 'forced', 'caption': 'hard of hearing'};

// trackFacts returns the children of a <dl class="facts"> that describe tracks.
export const trackFacts = (tracks = []) => tracks.map(track => [
  el('dt', typeNames[track.type]),
  el('dd', [
    track.codec ?? track.format,
    track.width && `${track.width}×${track.height}`,
    track.frame_rate && `${track.frame_rate} fps`,
    track.sample_rate && `${track.sample_rate / 1000} kHz`,
    track.language,
    roleNames[track.role] ?? track.role,
    track.label && `“${track.label}”`,
    track.captions && `captions ${track.captions.replaceAll(',', ' ')}`,
  ].filter(Boolean).join(', '), track.omitted && el('div.muted', el('small', track.omitted))),
]);
