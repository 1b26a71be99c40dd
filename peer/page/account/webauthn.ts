// Passkeys, between the browser's authenticator and the device.

import { type Accessor, createResource } from "solid-js";
import { type AccountView, ApiError, type PasskeyView } from "../api";
import { useApp } from "../context";
import type { Device } from "../device";
import { t } from "../i18n";
import { fromBase64, toBase64 } from "../ui/base64";

/** Returns whether passkeys work here: the operator has enabled them, for the site that served this page. */
export function createPasskeySupport(): Accessor<boolean> {
  const { device, home } = useApp();
  const [isSupported] = createResource(async () => {
    if (!home().tab || !("PublicKeyCredential" in window)) return false;
    const options = await device.ask("passkey_options", {}).catch(() => undefined);
    return options?.relying_party === location.hostname;
  });
  return () => isSupported() ?? false;
}

async function credentialOf(asked: Promise<Credential | null>): Promise<PublicKeyCredential> {
  const credential = await asked.catch((error: unknown) => {
    const name = error instanceof Error ? error.name : "";
    if (name === "InvalidStateError")
      throw new ApiError("invalid", t("this authenticator has a passkey of yours already"));
    // Browsers do not say whether the user cancelled or has no passkey.
    if (name === "NotAllowedError") return null;
    throw error;
  });
  if (credential instanceof PublicKeyCredential) return credential;
  throw new ApiError("denied", t("the browser gave no passkey. Try again, or go on with your password"));
}

export async function addPasskey(
  device: Device,
  account: AccountView,
  entered: { name: string; password: string },
  existing: PasskeyView[],
): Promise<void> {
  const { relying_party, challenge, algorithms } = await device.ask("passkey_options", {});
  const id = Uint8Array.from(account.account_id.match(/../g) ?? [], (pair) => parseInt(pair, 16));
  const publicKey: PublicKeyCredentialCreationOptions = {
    rp: { id: relying_party, name: "Rockpool" },
    user: { id, name: account.login_name, displayName: account.display_name },
    challenge: fromBase64(challenge),
    pubKeyCredParams: algorithms.map((alg) => ({ type: "public-key", alg })),
    authenticatorSelection: { residentKey: "required", userVerification: "required" },
    excludeCredentials: existing.map((it) => ({ type: "public-key", id: fromBase64(it.credential_id) })),
  };
  const credential = await credentialOf(navigator.credentials.create({ publicKey }));
  const response = credential.response as AuthenticatorAttestationResponse;
  await device.ask("add_passkey", {
    ...entered,
    challenge,
    client_data: toBase64(response.clientDataJSON),
    attestation: toBase64(response.attestationObject),
  });
}

export async function logInWithPasskey(device: Device): Promise<void> {
  const { relying_party, challenge, login_challenge } = await device.ask("passkey_options", {});
  const publicKey: PublicKeyCredentialRequestOptions = {
    rpId: relying_party,
    challenge: fromBase64(login_challenge),
    userVerification: "required",
  };
  const credential = await credentialOf(navigator.credentials.get({ publicKey }));
  const response = credential.response as AuthenticatorAssertionResponse;
  await device.ask("log_in_with_passkey", {
    challenge,
    credential_id: toBase64(credential.rawId),
    client_data: toBase64(response.clientDataJSON),
    authenticator_data: toBase64(response.authenticatorData),
    signature: toBase64(response.signature),
    user_handle: toBase64(response.userHandle ?? new ArrayBuffer(0)),
  });
}
