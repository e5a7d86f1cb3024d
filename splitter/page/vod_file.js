'use strict';

const video = document.querySelector('video');
video.onerror = () => { document.getElementById('message').textContent = 'This browser cannot play this video.'; };
video.src = video.dataset.file + location.search; // the query may hold a token
