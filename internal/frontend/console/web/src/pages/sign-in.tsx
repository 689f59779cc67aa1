import { useState } from "preact/hooks";
import { whoAmI } from "../api/identity";
import { Field } from "../components/field";
import { PageHeader } from "../components/layout";
import { Notice } from "../components/states";
import { useAction } from "../hooks/use-action";

/** The problem is why the stored token is no longer accepted. */
export function SignIn({ problem, onToken }: { problem?: Error; onToken: (token: string) => void }) {
  const [text, setText] = useState("");
  const { busy, error = problem, run } = useAction();

  async function signIn() {
    const token = text.trim();
    if (!/^[ -~]+$/.test(token)) throw new Error("That is not a token: a token has only printable ASCII characters.");
    await whoAmI({ token });
    onToken(token);
  }
  function onSubmit(event: Event) {
    event.preventDefault();
    run(signIn);
  }

  return (
    <form class="card sign-in" aria-label="Sign in" onSubmit={onSubmit}>
      <PageHeader title="Sign in">This cluster needs a token.</PageHeader>
      <Field
        label="Token"
        type="password"
        value={text}
        onInput={setText}
        required
        hint="The root token, one from wpd token create, or an OIDC token. It is kept until you close this tab."
      />
      {error && <Notice tone="bad">{error.message}</Notice>}
      <button type="submit" class="primary" aria-busy={busy}>
        Sign in
      </button>
    </form>
  );
}
