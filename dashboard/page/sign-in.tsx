import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Permissions } from '../../client/gen/admin-types.ts'
import { resumeSession, type SignInResult, signIn } from './api/session.ts'
import { Brand } from './header.tsx'

/** Tries the stored access token, and asks for another one for as long as the node refuses. */
export function SignIn({ onSignedIn }: { onSignedIn: (token: Permissions) => void }) {
  const [refusal, setRefusal] = useState<{ reason: string } | null>(null)
  const [problem, setProblem] = useState('')

  function onResult(result: SignInResult): void {
    setProblem('')
    if ('token' in result) onSignedIn(result.token)
    else setRefusal(result)
  }

  useEffect(() => {
    void resumeSession(setProblem).then(onResult)
  }, [])

  return (
    <div>
      <header>
        <Brand />
      </header>
      {refusal === null && problem !== '' && (
        <p id="lost" class="notice">
          {problem}
        </p>
      )}
      {/* The key gives each refusal an empty form. */}
      {refusal !== null && (
        <TokenForm
          key={refusal}
          error={problem || refusal.reason}
          onSubmit={(secret) => void signIn(secret, setProblem).then(onResult)}
        />
      )}
    </div>
  )
}

function TokenForm({ error, onSubmit }: { error: string; onSubmit: (secret: string) => void }) {
  const input = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => input.current?.focus(), [])

  function submit(event: Event): void {
    event.preventDefault()
    onSubmit(input.current?.value.trim() ?? '')
  }

  return (
    <form id="sign-in" class="card" aria-labelledby="sign-in-title" onSubmit={submit}>
      <h2 id="sign-in-title">Sign in</h2>
      <p class="quiet">
        This node needs a token. An administrator makes one with <code>anneal token create</code>.
        This tab keeps it until you close it.
      </p>
      <div class="fields">
        <label>
          Token
          <input
            id="token"
            type="password"
            required
            pattern="\s*[!-~]+\s*"
            autocomplete="off"
            spellcheck={false}
            ref={input}
          />
        </label>
        <button type="submit" class="primary">
          Sign in
        </button>
      </div>
      <p id="sign-in-error" class="error" role="alert">
        {error}
      </p>
    </form>
  )
}
