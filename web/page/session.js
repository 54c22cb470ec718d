// The browser's session: which access the page has, signing out, and what happens when the server rejects the token.

/** checkSession shows the login form if the server no longer accepts this browser. Call it after a response with 401. */
export async function checkSession() {
	const response = await fetch("api/about").catch(() => undefined);
	if (response?.status === 401) {
		location.reload();
	}
}
