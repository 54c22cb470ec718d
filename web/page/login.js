// The script of the login page.

const url = new URL(location.href);
if (url.searchParams.has("token")) { // The login has failed, so no redirect has removed the token from the address bar.
	url.searchParams.delete("token");
	history.replaceState(null, "", url);
} else if (!url.search && !document.querySelector(".refused")) {
	// A browser withholds the login cookie when it follows a link from another site. If the user is logged in, this opens
	// the page again from its own site. The query prevents a loop.
	fetch("api/about").then((response) => response.ok && location.replace(`?linked${location.hash}`));
}
