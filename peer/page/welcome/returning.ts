import { remembered } from "../ui/remembered";

/** Whether somebody has ever been logged in on this page: then logging in is offered first. */
export const [hasBeenHere, rememberVisit] = remembered("returning");
