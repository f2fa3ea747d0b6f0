// Tracks whether the visitor's login has ended. The page then stops asking the broker, because each
// request would add a denial to the audit trail. The tabs tell each other of a sign-in or sign-out.
//
// | event on the document | meaning |
// |---|---|
// | qwerq:login-ended | the login that loaded this page is gone, though another may have replaced it |
// | qwerq:login-resumed | the broker serves this page again |

const tabs = new BroadcastChannel("login");

let isSignedOut = false;

export function startLogin() {
  tabs.addEventListener("message", loginChanged);
}

/** Whether the broker has refused this page for lack of a login, and has not served it since. */
export function hasNoLogin() {
  return isSignedOut;
}

/**
 * Records whether the broker has accepted the login of a request for a page.
 * @param {boolean} isAccepted
 */
export function noteLogin(isAccepted) {
  if (isSignedOut !== isAccepted) return;
  isSignedOut = !isAccepted;
  if (isAccepted) document.dispatchEvent(new Event("qwerq:login-resumed"));
  else endLogin();
}

/** Has the other modules remove what belongs to the page's login. */
export function endLogin() {
  document.dispatchEvent(new Event("qwerq:login-ended"));
}

/** Ends the page's login, and has freshness.js find out whether there is another. */
export function loginChanged() {
  endLogin();
  document.dispatchEvent(new Event("qwerq:doubt"));
}

/** Tells the other tabs that this one has signed in or out. */
export function announceLogin() {
  tabs.postMessage(null);
}
